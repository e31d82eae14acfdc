// The base of all charts, which share a time axis and show the same window.

const GUTTER = 84
const MARGIN = 14
const MONO = '12px ui-monospace, "JetBrains Mono", Menlo, Consolas, "DejaVu Sans Mono", monospace'
const SANS = '11px system-ui, "Segoe UI", Roboto, "DejaVu Sans", sans-serif'

/** A chart may have a method `at(x, y)` that returns the item at a point, see `Details`. */
class Chart {
  /** legend: the meaning of colours that the page's legend lacks, as [class, text]. */
  constructor(page, { name, height, legend = [], className = '', parent = page.element }) {
    this.page = page
    this.height = height
    this.element = document.createElement('div')
    if (name) {
      const heading = Object.assign(document.createElement('h3'), { textContent: name })
      for (const [kind, words] of legend) heading.append(Object.assign(document.createElement('i'), { className: kind, textContent: words }))
      this.element.append(heading)
    }
    this.canvas = Object.assign(document.createElement('canvas'), { className })
    this.canvas.setAttribute('role', 'img')
    this.canvas.setAttribute('aria-label', `${name || className}; the lists below have the same in words`)
    this.element.append(this.canvas)
    parent.append(this.element)
  }

  /** Prepare for new data of the run; return whether there is anything to draw. */
  prepare() {
    return true
  }

  get view() {
    return this.page.view
  }

  x(time) {
    return GUTTER + ((time - this.view.min) / (this.view.max - this.view.min)) * this.width
  }

  /** Return the position of a value in `range`, which charts with a vertical axis set in `prepare`. */
  y(value) {
    const { least, most } = this.range
    return ((most - value) / (most - least)) * this.height
  }

  timeAt(x) {
    return this.view.min + ((x - GUTTER) / this.width) * (this.view.max - this.view.min)
  }

  draw() {
    const { canvas, height } = this
    const ratio = devicePixelRatio
    this.width = canvas.clientWidth - GUTTER - MARGIN // reading it for each point would take most of a frame
    const [width, tall] = [Math.round(canvas.clientWidth * ratio), Math.round(height * ratio)]
    if (canvas.width !== width || canvas.height !== tall) {
      Object.assign(canvas, { width, height: tall })
      canvas.style.height = `${height}px`
    }
    const context = canvas.getContext('2d')
    context.setTransform(ratio, 0, 0, ratio, 0, 0)
    context.clearRect(0, 0, canvas.clientWidth, height)
    context.font = SANS
    context.textBaseline = 'middle'
    context.save()
    this.paint(context, this.page.colour, ratio)
    context.restore() // the next drawing clears the whole canvas
  }

  /** Draw lines at the labels of the time axis. */
  grid(context, { line }) {
    context.fillStyle = line
    for (const time of ticks(this.view, this.width / 110)) context.fillRect(Math.round(this.x(time)), 0, 1, this.height)
  }

  /** Draw a line at a value of the vertical axis, with its label. */
  level(context, colour, value, text) {
    context.fillStyle = colour.line
    context.fillRect(GUTTER, Math.round(this.y(value)), this.width, 1)
    this.label(context, colour, text, this.y(value))
  }

  /** Shade the time during which faults were active. */
  shade(context, { fault }, top = 0, height = this.height, node = null) {
    context.save()
    context.fillStyle = fault
    context.globalAlpha = node === null ? 0.046 : 0.083
    for (const { nodes, from, proved, to } of this.page.run.faults) {
      if (node !== null && !nodes.includes(node)) continue
      const right = Math.min(GUTTER + this.width, this.x(to ?? this.page.whole.max))
      // Two coats, so that the shade is lighter until the fault is proved.
      for (const left of [from, proved].map(time => Math.max(GUTTER, this.x(time))))
        if (right > left) context.fillRect(left, top, right - left, height)
    }
    context.restore()
  }

  /** Grey the final phase, in which the harness checks that the system has recovered. */
  shadeFinalPhase(context, { quiet }) {
    const left = Math.max(GUTTER, this.x(this.page.run.finalPhase ?? Infinity))
    if (!this.page.run.hasTimes || left >= GUTTER + this.width) return undefined
    context.save()
    Object.assign(context, { fillStyle: quiet, globalAlpha: 0.1 })
    context.fillRect(left, 0, GUTTER + this.width - left, this.height)
    context.restore()
    return left
  }

  /** Write a label on the vertical axis. */
  label(context, { quiet }, text, y) {
    context.fillStyle = quiet
    context.textAlign = 'right'
    context.fillText(text, GUTTER - 8, y)
    context.textAlign = 'left'
  }

  clip(context) {
    context.beginPath()
    context.rect(GUTTER, 0, this.width, this.height)
    context.clip()
  }
}
