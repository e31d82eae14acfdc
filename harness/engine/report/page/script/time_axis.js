// The time axis: a strip with the whole run, and a ruler with the faults.

/** The whole run in one strip, with the window marked. */
class Overview extends Chart {
  constructor(page) {
    super(page, { height: 34, className: 'overview' })
  }

  get view() {
    return this.page.whole
  }

  paint(context, colour) {
    drawRates(this, context, colour, this.page.bins.for(this.view))
    const { min, max } = this.page.view
    const [left, right] = [this.x(min), this.x(max)]
    if (max - min < (this.view.max - this.view.min) * 0.999) {
      context.save()
      context.globalAlpha = 0.18
      context.fillStyle = colour.change
      context.fillRect(left, 0, Math.max(2, right - left), this.height)
      context.restore()
      context.strokeStyle = colour.change
      context.strokeRect(left + 0.5, 0.5, Math.max(2, right - left), this.height - 1)
    }
    context.fillStyle = colour.wrong
    for (const anomaly of this.page.run.anomalies) {
      const { min: at } = timeRange(anomaly, this.page.operations)
      if (Number.isFinite(at)) context.fillRect(this.x(at) - 1, 0, 2, this.height)
    }
  }
}

/** Return the faults in a few rows, within which they do not overlap. */
function rowsOfFaults(faults) {
  const rows = []
  for (const fault of faults) {
    const row = rows.find(row => (row.at(-1).to ?? Infinity) <= fault.from)
    if (row) row.push(fault)
    else rows.push([fault])
  }
  return rows.slice(0, 6)
}

/** The time axis with the faults below; it stays visible. */
class Ruler extends Chart {
  constructor(page) {
    super(page, { height: 24, className: 'ruler' })
    this.element.className = 'ruler'
  }

  prepare() {
    const { faults, finalPhase, hasTimes } = this.page.run
    this.rows = rowsOfFaults(faults)
    this.height = 24 + Math.max(this.rows.length, hasTimes && finalPhase !== null ? 1 : 0) * 17
    return true
  }

  paint(context, colour) {
    const times = ticks(this.view, this.width / 110)
    const step = times.length > 1 ? times[1] - times[0] : this.view.max - this.view.min
    context.textAlign = 'center'
    context.fillStyle = colour.quiet
    for (const time of times) {
      if (!this.page.run.hasTimes && time % 1) continue
      const text = this.page.run.hasTimes ? momentText(time, step) : `event ${time}`
      context.fillText(text, Math.min(this.x(time), GUTTER + this.width + MARGIN - context.measureText(text).width / 2), 11)
    }
    if (this.rows.length) this.label(context, colour, 'faults', 31)
    context.textAlign = 'left'
    this.clip(context)
    this.nameFinalPhase(context, colour)
    context.font = MONO
    for (const [index, row] of this.rows.entries())
      for (const [at, fault] of row.entries()) this.bar(context, colour, fault, 24 + index * 17, row[at + 1])
  }

  /** Name the final phase. If it is too short for that, the name stands before it. */
  nameFinalPhase(context, colour) {
    const left = this.shadeFinalPhase(context, colour)
    if (left === undefined) return
    const fits = context.measureText('final phase').width + 8 < GUTTER + this.width - left
    context.fillStyle = colour.quiet
    context.textAlign = fits ? 'left' : 'right'
    context.fillText(fits ? 'final phase' : 'final phase →', fits ? left + 4 : left - 2, 32)
    context.textAlign = 'left'
  }

  /** Draw a fault with its name inside, or beside it if there is more space before the next one. */
  bar(context, colour, fault, top, next) {
    const { left, right } = this.extent(fault)
    if (right < GUTTER || left > GUTTER + this.width) return
    context.fillStyle = colour.fault
    context.fillRect(left, top, right - left, 15)
    const { name, nodes } = fault
    const texts = [[name, ...nodes].join(' '), name, name.split(' ')[0]]
    const inside = fitting(texts, right - left - 8)
    const beside = fitting(texts, (next ? this.extent(next).left : GUTTER + this.width) - right - 8)
    if (inside && inside.length >= (beside ?? '').length) {
      context.fillStyle = colour.paper
      context.fillText(inside, left + 4, top + 8)
    } else if (beside) context.fillText(beside, right + 4, top + 8)
  }

  /** Return where a fault begins and ends in the window. */
  extent({ from, to }) {
    const left = Math.max(GUTTER, this.x(from))
    return { left, right: Math.max(left + 2, Math.min(GUTTER + this.width, this.x(to ?? this.page.whole.max)) - 1) }
  }

  /** Return the fault at a point, if any. */
  at(x, y) {
    return this.rows[Math.floor((y - 24) / 17)]?.find(fault => {
      const { left, right } = this.extent(fault)
      return x >= left - 2 && x <= right + 2
    })
  }
}
