// The timeline of a test's page. Only such a page has this script.

/** The lanes of the nodes at the top of a test's page, below its steps. It shows the whole test, and marks the window. */
class TestTimeline extends NodeLanes {
  namesFaults = true

  constructor(page, hasLeaders) {
    const legend = hasLeaders ? LANES_LEGEND.toSpliced(1, 0, ['leading', 'leader']) : LANES_LEGEND
    super(page, { name: 'Timeline', legend, parent: document.getElementById('timeline') })
  }

  /** The start of the cluster and the final phase may take far longer than the test, and get room only if they are chosen. */
  draw() {
    const { whole, steps } = this.page
    const { min, max } = steps.period
    const room = Math.max((max - min) * 0.12, 1000)
    // A window without a step was dragged here, and the axis must not move under the pointer.
    const { from, to } = steps.chosen ?? { from: min, to: max }
    const isWhole = this.page.view.min <= whole.min && this.page.view.max >= whole.max
    if (steps.chosen || isWhole || this.rangeOf !== steps.period) this.range = { min: Math.max(whole.min, Math.min(min - room, from)), max: Math.min(whole.max, Math.max(max + room, to)) }
    this.rangeOf = steps.period
    super.draw()
  }

  get view() {
    return this.range
  }

  addLanes() {
    this.add('axis', {})
    this.add('steps', { label: 'steps' }, LANE.gap)
    super.addLanes()
    // A fault may hit something that has no log, such as a client.
    const nodes = new Set(this.page.run.daemons.map(({ node }) => node))
    for (const node of new Set(this.page.run.faults.flatMap(fault => fault.nodes))) if (!nodes.has(node)) this.addFaults(node)
  }

  addFaults(node) {
    const faults = this.page.run.faults.filter(fault => fault.nodes.includes(node) && this.page.parts.overlaps(fault))
    for (const row of rowsOfFaults(faults)) this.add('fault', { faults: row, label: `${node} faults` })
  }

  paint(context, colour) {
    super.paint(context, colour)
    const { window: chosen, steps } = this.page
    if (chosen.min > this.view.min || chosen.max < this.view.max) {
      const paint = steps.chosen?.hasFailed ? colour.wrong : colour.change
      const period = { from: chosen.min, to: chosen.max }
      this.fill(context, paint, 0.09, period, LANE.axis, this.height)
      for (const time of [chosen.min, chosen.max]) this.fill(context, paint, 0.8, { from: time, to: time }, LANE.axis, this.height)
    }
  }

  paintLane(context, colour, lane) {
    if (lane.kind === 'axis') this.paintAxis(context, colour)
    else if (lane.kind === 'steps') for (const step of this.page.steps.shown) this.paintStep(context, colour, step, lane.top)
    else if (lane.kind === 'fault') for (const fault of lane.faults) this.paintFault(context, colour, fault, lane.top)
    else super.paintLane(context, colour, lane)
  }

  paintAxis(context, colour) {
    const times = ticks(this.view, this.width / 110)
    const step = times.length > 1 ? times[1] - times[0] : this.view.max - this.view.min
    context.fillStyle = colour.quiet
    for (const time of times) context.fillText(momentText(time, step), this.x(time) + 4, 8)
  }

  paintStep(context, colour, step, top) {
    const { left, right } = this.extent(step)
    if (right < left) return
    const isChosen = step === this.page.steps.chosen
    context.fillStyle = step.hasFailed ? colour.wrong : isChosen ? colour.change : step.position === undefined ? colour.dim : colour.read
    context.fillRect(left, top + 2, Math.max(step.hasFailed ? 3 : 1, right - left - 1), LANE.steps - 4)
    const room = Math.floor((right - left - 8) / 6.2)
    context.fillStyle = step.hasFailed || isChosen ? colour.paper : colour.ink
    if (room >= 5) context.fillText(shortened(step.label, room), left + 4, top + LANE.steps / 2, right - left - 8)
  }

  paintFault(context, colour, fault, top) {
    const { left, right } = this.extent(fault)
    if (right < left) return
    this.fill(context, colour.fault, 1, fault, top + 1, LANE.fault - 2)
    const fits = context.measureText(fault.name).width + 8 < right - left
    context.fillStyle = fits ? colour.paper : colour.fault
    context.fillText(fault.name, (fits ? left : right) + 4, top + LANE.fault / 2)
  }

  paintTerms(context, colour, { node, top, isFirst }) {
    for (const term of this.page.run.leaders) if (isFirst && term.node === node) this.fill(context, colour.valid, 0.85, term, top + 2, LANE.daemon - 4)
  }

  /** Show the line or the fault at a point, or else the step of that time. */
  click(x, y) {
    const { steps, details } = this.page
    const item = this.stepAt(x, y) ? undefined : this.at(x, y)
    const step = this.stepAt(x, y) ?? steps.shown.findLast(({ from }) => from <= this.timeAt(x))
    details.show(item)
    if (step) steps.choose(step)
  }

  /** Return the step at a point, if any. */
  stepAt(x, y) {
    const isNear = step => x >= this.extent(step).left - 2 && x <= this.extent(step).right + 2
    return this.laneAt(y)?.kind === 'steps' ? this.page.steps.shown.findLast(isNear) : undefined
  }

  at(x, y) {
    const step = this.stepAt(x, y)
    if (step) return [step.from, step.place, step.label]
    const fault = this.laneAt(y)?.faults?.find(fault => x >= this.extent(fault).left - 2 && x <= this.extent(fault).right + 2)
    return fault ?? super.at(x, y)
  }
}
