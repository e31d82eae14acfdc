// The messages between nodes, as arrows across the lanes of the operations.

const MESSAGES_SHOWN = 150 // more at once are unreadable
const LABELLED = 60
const DELAYED = 20 // times the usual duration
const LONGEST = 20_000 // the same for the window

class Messages {
  constructor(about, array) {
    Object.assign(this, expanded(about, array))
    this.begin = summed(this.sent)
    const lasted = this.lasted.filter(us => us >= 0).sort()
    this.usual = Math.max(1, lasted[lasted.length >> 1] ?? 1)
  }

  /**
   * Return the messages to draw in a window, and how many are left out: the most frequent kinds if there are too many,
   * and all if the window is so long that none would have a slope.
   */
  within({ min, max }) {
    const [first, last] = [lower(this.begin, min), lower(this.begin, max)]
    const counts = this.kinds.map(() => 0)
    for (let i = first; i < last; i++) counts[this.kind[i]]++
    let room = max - min > LONGEST * this.usual ? 0 : MESSAGES_SHOWN
    const shown = new Set()
    for (const kind of [...counts.keys()].sort((a, b) => counts[a] - counts[b])) if ((room -= counts[kind]) >= 0) shown.add(kind)
    const found = []
    for (let i = first; i < last && shown.size; i++) if (shown.has(this.kind[i])) found.push(i)
    return { found, hidden: last - first - found.length }
  }

  /** Return what happened to a message, if it was anything but usual. */
  trouble(i) {
    const fate = this.fates[this.fate[i]]
    if (this.lasted[i] < 0) return fate
    if (this.lasted[i] > DELAYED * this.usual) return `after ${lengthText(this.lasted[i])}`
    return fate === 'delivered' ? '' : 'duplicate'
  }
}

/** Draws messages into the lanes of the nodes, and has their switch and legend. */
class MessageLayer {
  constructor(chart) {
    this.chart = chart
    const make = (tag, properties, ...parts) => {
      const element = Object.assign(document.createElement(tag), properties)
      element.append(...parts)
      return element
    }
    this.input = make('input', { type: 'checkbox', checked: true, onchange: () => chart.page.draw() })
    const legend = [['quiet', 'delivered'], ['fault', 'delayed, duplicated, or × not delivered']].map(([colour, text]) => {
      const item = make('i', {}, text)
      item.style.setProperty('--colour', `var(--${colour})`)
      return item
    })
    this.input.style.margin = '0 4px 0 14px'
    this.input.style.verticalAlign = '-2px'
    this.controls = make('span', {}, make('label', {}, this.input, 'messages between nodes'), ...legend)
    this.note = make('span', {})
    this.note.style.userSelect = 'text' // it may contain a command
    chart.element.firstChild.append(this.controls, this.note)
  }

  /** Show the switch if there are messages, or how to record them if the run could have. */
  prepare() {
    const { messages, run } = this.chart.page
    this.controls.hidden = !messages.begin.length
    this.note.textContent = run.canRecordMessages ? ` · to see the messages between nodes: ${document.getElementById('replay').textContent} --messages` : ''
  }

  draw(context, colour, groups, labels) {
    const { messages, view } = this.chart.page
    if (!messages.begin.length) return
    const { found, hidden } = messages.within(view)
    this.note.textContent = hidden && this.input.checked ? ` · zoom in to see ${hidden.toLocaleString('en')}${found.length ? ' more' : ''}` : ''
    if (!this.input.checked) return
    const lanes = messages.nodes.map(node => groups.find(({ name }) => name === node))
    const arrows = found.map(i => this.arrow(i, lanes[messages.from[i]], lanes[messages.to[i]])).filter(Boolean)
    for (const arrow of arrows) this.line(context, arrow.trouble ? colour.fault : colour.quiet, arrow)
    for (const arrow of arrows.sort((a, b) => Boolean(b.trouble) - Boolean(a.trouble))) {
      if (!arrow.trouble && arrows.length > LABELLED) continue
      const text = [messages.kinds[messages.kind[arrow.i]], arrow.trouble].filter(Boolean).join(': ')
      const top = arrow.y + (arrow.down ? 2 : -13)
      if (labels.place(arrow.x + 4, top, text.length * LETTER, 11) === undefined) continue
      context.fillStyle = arrow.trouble ? colour.fault : colour.quiet
      context.fillText(text, arrow.x + 4, top + 6)
    }
  }

  /** Return where to draw a message; one that was not delivered ends where it would usually have arrived. */
  arrow(i, from, to) {
    if (!from || !to || from === to) return null
    const { chart } = this
    const { begin, lasted, usual } = chart.page.messages
    const down = from.top < to.top
    const isLost = lasted[i] < 0
    const [x, y] = [chart.x(begin[i]), down ? from.top + from.height : from.top]
    const [endX, endY] = [chart.x(begin[i] + (isLost ? usual : lasted[i])), down ? to.top : to.top + to.height]
    return { i, down, x, y, endX, endY, isLost, trouble: chart.page.messages.trouble(i) }
  }

  line(context, colour, { x, y, endX, endY, isLost }) {
    context.strokeStyle = context.fillStyle = colour
    context.setLineDash(isLost ? [3, 3] : [])
    context.beginPath()
    context.moveTo(x, y)
    context.lineTo(endX, endY)
    context.stroke()
    context.setLineDash([])
    context.beginPath()
    if (isLost) {
      for (const side of [-3, 3]) context.moveTo(endX - side, endY - 3), context.lineTo(endX + side, endY + 3)
      return context.stroke()
    }
    const angle = Math.atan2(endY - y, endX - x)
    context.moveTo(endX, endY)
    for (const side of [-0.4, 0.4]) context.lineTo(endX - 7 * Math.cos(angle + side), endY - 7 * Math.sin(angle + side))
    context.fill()
  }
}
