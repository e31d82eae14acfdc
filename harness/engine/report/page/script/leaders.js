// Who led when.

/** A row for each node that led at some time, with a bar for each of its terms. */
class Leaders extends Chart {
  static ROW = 16
  static MOST_ROWS = 12

  constructor(page) {
    super(page, { name: 'Who led', height: Leaders.ROW })
  }

  prepare() {
    const nodes = new Set(this.page.run.leaders.map(({ node }) => node))
    this.nodes = [...nodes].sort((a, b) => a.localeCompare(b, 'en', { numeric: true })).slice(0, Leaders.MOST_ROWS)
    this.height = this.nodes.length * Leaders.ROW + 2
    return this.nodes.length > 0
  }

  paint(context, colour) {
    this.grid(context, colour)
    for (const [row, node] of this.nodes.entries()) {
      this.shade(context, colour, row * Leaders.ROW, Leaders.ROW, node)
      this.label(context, colour, node, (row + 0.5) * Leaders.ROW)
    }
    this.clip(context)
    context.fillStyle = colour.valid
    for (const term of this.page.run.leaders) {
      const row = this.nodes.indexOf(term.node)
      const { left, right } = this.extent(term)
      if (row >= 0 && right > left) context.fillRect(left, row * Leaders.ROW + 4, Math.max(2, right - left), Leaders.ROW - 8)
    }
  }

  /** Return where a term begins and ends in the window. */
  extent({ from, to }) {
    return { left: Math.max(GUTTER, this.x(from)), right: Math.min(GUTTER + this.width, this.x(to ?? this.page.whole.max)) }
  }

  /** Return the beginning of the term at a point as an event, if there is one. */
  at(x, y) {
    const node = this.nodes[Math.floor(y / Leaders.ROW)]
    const term = this.page.run.leaders.find(term => term.node === node && x >= this.extent(term).left && x <= this.extent(term).right)
    return term && [term.from, node, term.text]
  }
}
