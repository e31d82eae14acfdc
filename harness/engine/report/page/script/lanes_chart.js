// Every operation as a bar, with the events, messages and faults of its node.

const LANES_HEIGHT = 420
const HEAD = 16
const TEXT_HEIGHT = 11
const TEXTS_SHOWN = 800
const TEXT_LETTERS = 12 // a text cut to less says nothing

/** Every operation as a bar in the row of its node, client or key, with events, messages and faults. */
class LanesChart extends Chart {
  constructor(page) {
    super(page, { name: 'Operations', height: 0 })
    this.raster = new Raster()
    this.messages = new MessageLayer(this)
  }

  prepare() {
    this.messages.prepare()
    return this.page.operations.count > 0
  }

  /** Use only the height that the rows need; while the window moves, it does not shrink. */
  draw() {
    const { page, view } = this
    const isByNode = page.lanes.by === 'node'
    const long = (6 * (view.max - view.min)) / this.canvas.clientWidth
    const gap = !isByNode ? 3 : page.messages.begin.length ? 24 : 6
    this.layout = page.lanes.fit(view, { most: LANES_HEIGHT, head: isByNode ? HEAD : 0, gap, long })
    this.height = Math.max(page.settling ? this.height : 0, this.layout.height + (this.layout.hidden ? HEAD : 0), 40)
    super.draw()
  }

  paint(context, colour, ratio) {
    const { layout } = this
    const isByNode = this.page.lanes.by === 'node'
    this.grid(context, colour)
    this.raster.begin(Math.max(1, Math.round(this.width * ratio)), Math.round(this.height * ratio))
    const barHeight = Math.max(1, Math.round((layout.size - (layout.size > 6 ? 2 : 1)) * ratio))
    let free = 0
    for (const { name, lanes, top, height } of layout.groups) {
      for (const rows of lanes) this.raster.bars(this.page.operations, rows, this.view, this.page.palette, Math.round(layout.tops.get(rows[0]) * ratio), barHeight)
      if (isByNode) this.shade(context, colour, top, height, name)
      const y = top + (isByNode ? 8 : height / 2)
      if (y < free) continue
      const role = isByNode && this.page.operations.roles.get(name)
      const label = role && name.length < 11 ? `${shortened(role, 13 - name.length)} ${name}` : name
      this.label(context, { quiet: colour.ink }, shortened(label, 14), Math.max(6, y))
      free = y + 12
    }
    this.raster.show(context, GUTTER, 0, ratio)
    if (layout.hidden) this.label(context, colour, `and ${layout.hidden} more`, layout.height + 8)
    this.clip(context)
    context.font = MONO
    if (layout.size >= TEXT_HEIGHT + 2) this.operationTexts(context, colour)
    const labels = new Labels()
    this.marks = isByNode ? this.landmarks(context, colour, labels) : []
    if (isByNode) this.messages.draw(context, colour, layout.groups, labels)
    drawProof(this, context, colour, labels)
  }

  /** Write the text of operations into wide bars, and point the bars with an unknown outcome: they may take effect later. */
  operationTexts(context, colour) {
    const { operations } = this.page
    const { begin, end, kind, shown } = operations
    const { size, tops } = this.layout
    const shortest = (2 * LETTER * (this.view.max - this.view.min)) / this.width
    let left = TEXTS_SHOWN
    for (const [row, top] of tops) {
      const last = lower(begin, this.view.max, row)
      for (let index = Math.max(0, lower(begin, this.view.min, row) - 1); index < last && left; index++) {
        const i = row[index]
        if (end[i] - begin[i] < shortest) continue
        const from = Math.max(GUTTER, this.x(begin[i]))
        const to = this.x(end[i])
        const name = KINDS[shown[i] ? kind[i] : DIM]
        if (kind[i] === INFO) this.point(context, colour[name], to - 1, top, size - 2)
        const text = this.textWithin(i, Math.min(to, GUTTER + this.width) - from - 8)
        if (!text) continue
        if (name === KINDS[FAIL]) {
          context.fillStyle = colour[name] // text cannot be read on stripes
          context.fillRect(from + 2, top, text.length * LETTER + 4, size - 2)
        }
        context.fillStyle = colour[`on-${name}`]
        context.fillText(text, from + 4, top + size / 2)
        left--
      }
    }
  }

  /** Return the text of an operation, without its function if there is little space; undefined if there is less. */
  textWithin(i, width) {
    const { operations } = this.page
    const [text, f] = [operations.what(i), `${operations.f.text(i)} `]
    const room = Math.floor(width / LETTER)
    return fitting([text, text.startsWith(f) ? text.slice(f.length) : text], width) ?? (room >= TEXT_LETTERS ? shortened(text, room) : undefined)
  }

  point(context, colour, x, top, height) {
    context.fillStyle = colour
    context.beginPath()
    context.moveTo(x - 0.5, top)
    context.lineTo(x + height / 2, top + height / 2)
    context.lineTo(x - 0.5, top + height)
    context.fill()
  }

  /** Mark rare trace records, such as elections, above the operations of their node; return where. */
  landmarks(context, colour, labels) {
    const heads = new Map(this.layout.groups.map(({ name, top }) => [name, top]))
    const marks = []
    context.fillStyle = colour.quiet
    for (const event of this.page.landmarks) {
      const [time, who, , kind] = event
      const top = heads.get(who)
      if (top === undefined || time < this.view.min || time > this.view.max) continue
      const x = this.x(time)
      const width = kind.length * LETTER + 8
      if (labels.place(x, top, width, HEAD) === undefined) continue
      marks.push({ event, left: x, right: x + width, top })
      context.fillRect(x, top + 1, 1, HEAD - 3)
      context.fillText(kind, x + 3, top + 8)
    }
    return marks
  }

  /** Return the event or the operation at a point, if any; short operations are a few pixels wider. */
  at(x, y) {
    const mark = this.marks.find(({ left, right, top }) => x >= left - 2 && x <= right && y >= top && y < top + HEAD)
    if (mark) return mark.event
    const { begin, end } = this.page.operations
    const time = this.timeAt(x)
    let [found, least] = [undefined, this.timeAt(x + 4) - time]
    for (const [row, top] of this.layout.tops) {
      if (y < top || y >= top + this.layout.size) continue
      const index = lower(begin, time, row)
      for (const i of row.subarray(Math.max(0, index - 1), index + 1)) {
        const distance = Math.max(begin[i] - time, time - end[i], 0)
        if (distance < least) [found, least] = [i, distance]
      }
    }
    return found
  }
}
