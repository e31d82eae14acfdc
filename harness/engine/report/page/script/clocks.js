// The offsets of the nodes' wall clocks.

/** The offsets of the nodes' wall clocks, if any is significant. */
class Clocks extends Chart {
  static SIGNIFICANT_MS = 20

  constructor(page) {
    super(page, { name: 'Wall clocks, off by', height: 56 })
  }

  prepare() {
    const all = Object.values(this.page.run.clocks).flatMap(points => points.map(([, ms]) => ms))
    const [least, most] = [Math.min(0, ...all), Math.max(0, ...all)]
    const room = (most - least) * 0.1
    this.range = { least: least - room, most: most + room }
    return most > Clocks.SIGNIFICANT_MS || least < -Clocks.SIGNIFICANT_MS
  }

  paint(context, colour) {
    this.grid(context, colour)
    this.shade(context, colour)
    for (const ms of ticks({ min: this.range.least, max: this.range.most }, 2))
      this.level(context, colour, ms, Math.abs(ms) < 1000 ? `${Math.round(ms)} ms` : `${+(ms / 1000).toPrecision(3)} s`)
    this.clip(context)
    context.strokeStyle = colour.ink
    context.fillStyle = colour.ink
    for (const [node, points] of Object.entries(this.page.run.clocks)) {
      if (!points.some(([, ms]) => Math.abs(ms) > Clocks.SIGNIFICANT_MS)) continue
      context.beginPath()
      for (const [time, ms] of points) context.lineTo(this.x(time), this.y(ms))
      context.stroke()
      const [time, ms] = points.reduce((a, b) => (Math.abs(b[1]) > Math.abs(a[1]) ? b : a))
      context.fillText(node, this.x(time) + 4, this.y(ms) + 8)
    }
  }
}
