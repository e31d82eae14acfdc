// The fate of every write, one row for each, so that losses form a pattern below the faults.

/** In the order of their numbers in the data: name, colour and meaning. */
const FATES = [
  [],
  ['refused', 'fail', 'failed, and must have no effect'],
  ['not read', 'read', 'succeeded, but was never read'],
  ['unknown', 'info', 'outcome unknown, and it was never read'],
  ['seen', 'change', 'succeeded, and was read'],
  ['recovered', 'valid', 'outcome unknown, but it was read'],
  ['lost', 'wrong', 'succeeded or was read, and then disappeared'],
]
const FATE_ORDER = [6, 4, 2, 5, 3, 1]
const LOST = 6
const SOLID = 4 // writes at one point

class FateChart extends Chart {
  static ROW = 17

  constructor(page) {
    super(page, { name: 'Fate of every write', height: 0 })
    this.canvas.onclick = event => this.choose(event)
  }

  /** Collect the writes of each fate. Only fates that occur have a row and a legend. */
  prepare() {
    const { fates, begin, lasted, outcome } = this.page.operations
    if (!fates) return false
    const isUnknown = i => ENDINGS[outcome[i]] === 'outcome unknown' // its end is only when the client gave up
    this.time = begin.map((time, i) => (isUnknown(i) ? time : time + lasted[i]))
    const writes = FATES.map(() => [])
    for (let i = 0; i < fates.length; i++) writes[fates[i]].push(i)
    this.rows = FATE_ORDER.filter(fate => writes[fate].length).map(fate => ({ fate, writes: writes[fate] }))
    this.height = this.rows.length * FateChart.ROW
    const heading = this.element.firstChild
    heading.replaceChildren(heading.firstChild, ...this.rows.map(row => this.legend(row)))
    return true
  }

  legend({ fate, writes }) {
    const [name, colour, meaning] = FATES[fate]
    const item = document.createElement('i')
    item.style.setProperty('--colour', `var(--${colour})`)
    const count = document.createElement('b')
    count.textContent = `${writes.length.toLocaleString('en')} ${name}`
    item.append(count, `: ${meaning}`)
    return item
  }

  paint(context, colour) {
    this.grid(context, colour)
    this.shade(context, colour)
    for (const [index, { fate, writes }] of this.rows.entries()) {
      const [name, kind] = FATES[fate]
      const top = index * FateChart.ROW
      this.label(context, { quiet: fate === LOST ? colour.wrong : colour.quiet }, name, top + FateChart.ROW / 2)
      context.fillStyle = colour.line
      if (index) context.fillRect(GUTTER, top, this.width, 1)
      context.fillStyle = colour[kind]
      this.marks(context, writes, top + 3, fate === LOST ? 4 : 2)
      if (fate === LOST) this.nodes(context, this.visible(writes), top + FateChart.ROW / 2)
    }
  }

  /** Return the writes in a window, except for those that the filter hides. */
  visible(writes, { min, max } = this.view) {
    const { time } = this
    const { shown } = this.page.operations
    return writes.filter(i => time[i] >= min && time[i] <= max && shown[i])
  }

  /** Draw a mark for each visible write; marks of several are darker. */
  marks(context, writes, top, width) {
    const { time } = this
    const { min, max } = this.view
    const { shown } = this.page.operations
    const scale = this.width / (max - min)
    const counts = new Uint8Array(Math.ceil(this.width) + 1)
    for (const i of writes) {
      const x = Math.round((time[i] - min) * scale)
      if (counts[x] < SOLID && shown[i]) counts[x]++ // outside the window there is no count
    }
    for (let x = 0, from = 0; x < counts.length; x++) {
      if (counts[x] === counts[x + 1]) continue // neighbours that look the same are one rectangle
      context.globalAlpha = width > 2 ? 1 : 0.5 + (0.5 * counts[x]) / SOLID
      if (counts[x]) context.fillRect(GUTTER + from - width / 2, top, x - from + width, FateChart.ROW - 5)
      from = x + 1
    }
    context.globalAlpha = 1
  }

  /** Write next to lost writes how many they are, and which nodes had answered. */
  nodes(context, writes, y) {
    const { node } = this.page.operations
    const groups = []
    for (const i of writes.toSorted((a, b) => this.time[a] - this.time[b])) {
      const x = this.x(this.time[i])
      if (!(x - groups.at(-1)?.end < 70)) groups.push({ begin: x, count: 0, nodes: new Set() })
      const group = groups.at(-1)
      group.end = x
      group.count++
      if (node.has(i)) group.nodes.add(node.text(i))
    }
    for (const [index, { end, count, nodes }] of groups.entries()) {
      const text = [count.toLocaleString('en'), ...(nodes.size ? ['on', ...[...nodes].sort()] : [])].join(' ')
      const room = Math.min(groups[index + 1]?.begin ?? Infinity, GUTTER + this.width) - end
      if (context.measureText(text).width + 12 < room) context.fillText(text, end + 6, y)
    }
  }

  /** Return the write that is nearest to a point in its row, if any. */
  at(x, y) {
    const { writes } = this.rows[Math.floor(y / FateChart.ROW)] ?? { writes: [] }
    const near = this.visible(writes, { min: this.timeAt(x - 6), max: this.timeAt(x + 6) })
    const distance = i => Math.abs(this.x(this.time[i]) - x)
    return near.length ? near.reduce((a, b) => (distance(b) < distance(a) ? b : a)) : undefined
  }

  /** Zoom to the write whose details a click has shown; a drag shows none. */
  choose({ offsetX, offsetY }) {
    const { details, operations, whole } = this.page
    const i = this.at(offsetX, offsetY)
    if (i === undefined || i !== details.item) return
    const room = Math.max(10 * Math.max(0, operations.lasted[i]), (whole.max - whole.min) / 200)
    this.page.show({ min: operations.begin[i] - room, max: this.time[i] + room })
  }
}
