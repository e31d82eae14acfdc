// Latencies and rates of operations over time.

class Latency extends Chart {
  constructor(page) {
    super(page, { name: 'Latency', height: 130, legend: [['ink', 'median, and above it the 99th percentile']] })
    this.raster = new Raster()
  }

  prepare() {
    const { height, count } = this.page.operations
    let [least, most] = [Infinity, -Infinity]
    for (let i = 0; i < count; i++) [least, most] = [Math.min(least, height[i]), Math.max(most, height[i])]
    this.range = { least: least - 0.1, most: most + 0.15 }
    return this.page.run.hasTimes && count > 0
  }

  paint(context, colour, ratio) {
    const { least, most } = this.range
    this.grid(context, colour)
    this.shade(context, colour)
    this.shadeFinalPhase(context, colour)
    for (let power = Math.ceil(least); power <= most; power++) this.level(context, colour, power, lengthText(10 ** power))
    this.raster.begin(Math.max(1, Math.round(this.width * ratio)), Math.round(this.height * ratio))
    this.raster.dots(this.page.operations, this.view, this.range, this.page.palette, ratio)
    this.raster.show(context, GUTTER, 0, ratio)
    this.clip(context)
    const found = this.page.bins.for(this.view)
    context.strokeStyle = colour.ink
    for (const [name, width] of [['p50', 2], ['p99', 1]]) this.curve(context, found, name, width)
  }

  curve(context, found, name, width) {
    context.lineWidth = width
    context.beginPath()
    let before = -Infinity
    for (const bin of binsWithin(found, { min: this.view.min - found.width, max: this.view.max + found.width })) {
      if (bin[name] === undefined) continue
      const [x, y] = [this.x(bin.from + found.width / 2), this.y(bin[name])]
      if (bin.from - before > found.width * 1.5) context.moveTo(x, y)
      else context.lineTo(x, y)
      before = bin.from
    }
    context.stroke()
  }

  /** Return the operation whose dot is nearest to a point, if any. */
  at(x, y) {
    const { begin, height } = this.page.operations
    let [found, least] = [undefined, 8]
    for (let i = lower(begin, this.timeAt(x - 8)); begin[i] < this.timeAt(x + 8); i++) {
      const distance = Math.hypot(this.x(begin[i]) - x, this.y(height[i]) - y)
      if (distance < least) [found, least] = [i, distance]
    }
    return found
  }
}

/** Return the rate at the top of a chart. The final phase may be far busier than the load, and is cut off while that is in view. */
function topRate({ view, page }, { most, mostOfLoad }) {
  return view.min < (page.run.finalPhase ?? Infinity) && mostOfLoad ? Math.min(most, mostOfLoad * 1.2) : most
}

function drawRates(chart, context, colour, found) {
  const most = (topRate(chart, found) * found.width) / SECOND || 1
  for (const { from, counts } of binsWithin(found, chart.view)) {
    const left = Math.max(GUTTER, chart.x(from))
    const right = Math.min(GUTTER + chart.width, chart.x(from + found.width))
    let bottom = chart.height
    for (let kind = READ; kind < KINDS.length; kind++) {
      const height = (counts[kind] / most) * (chart.height - 4)
      context.fillStyle = kind === FAIL ? colour.hatched : colour[KINDS[kind]]
      if (right > left) context.fillRect(left, bottom - height, right - left + 0.3, height)
      bottom -= height
    }
  }
}

class Rate extends Chart {
  constructor(page) {
    super(page, { name: 'Operations a second', height: 56 })
  }

  prepare() {
    return this.page.run.hasTimes && this.page.operations.count > 0
  }

  paint(context, colour) {
    const found = this.page.bins.for(this.view)
    this.grid(context, colour)
    this.shade(context, colour)
    this.shadeFinalPhase(context, colour)
    const most = topRate(this, found)
    if (!most) return
    drawRates(this, context, colour, found)
    const [step] = ticks({ min: most * 0.3, max: most }, 2)
    const y = this.height - (step / most) * (this.height - 4)
    this.label(context, colour, Math.round(step).toLocaleString('en'), y)
  }
}
