// A lane for each node, with the lives of its daemons, its faults and its logged errors. It needs no history.

const LANE = { axis: 18, steps: 20, fault: 15, daemon: 14, gap: 7 }
const LANES_LEGEND = [['running', 'running'], ['hit', 'fault'], ['wrong', 'error'], ['info', 'warning']]

class NodeLanes extends Chart {
  constructor(page, { name = 'Nodes', legend = LANES_LEGEND, parent } = {}) {
    super(page, { name, legend, parent, height: 0 })
  }

  prepare() {
    this.lanes = []
    this.height = 0
    this.addLanes()
    return this.lanes.length > 0
  }

  addLanes() {
    const { daemons } = this.page.run
    const printed = this.page.events.filter(([, who]) => who === OWN_SOURCE)
    const problems = this.page.events.filter(([, , , , level]) => level === 'error' || level === 'warning')
    if (printed.length) this.add('daemon', { label: 'test output', marks: printed }, LANE.gap)
    for (const node of new Set(daemons.map(daemon => daemon.node))) {
      this.addFaults(node)
      const own = daemons.filter(daemon => daemon.node === node)
      for (const [index, daemon] of own.entries()) {
        const marks = problems.filter(([, who]) => daemon.sources.includes(who))
        this.add('daemon', { label: own.length > 1 ? `${node} ${daemon.name}` : node, node, daemon, marks, isFirst: !index }, index === own.length - 1 ? LANE.gap : 0)
      }
    }
  }

  /** Add nothing: among the other charts, the ruler names the faults. */
  addFaults() {}

  add(kind, lane, gap = 0) {
    this.lanes.push({ kind, top: this.height, ...lane })
    this.height += LANE[kind] + gap
  }

  paint(context, colour) {
    this.grid(context, colour)
    for (const { label, top, kind } of this.lanes) if (label) this.label(context, { quiet: kind === 'fault' ? colour.fault : colour.ink }, shortened(label, 13), top + LANE[kind] / 2)
    this.clip(context)
    for (const lane of this.lanes) this.paintLane(context, colour, lane)
  }

  paintLane(context, colour, lane) {
    if (lane.daemon) this.paintLife(context, colour, lane)
    // Errors come last, so that nothing covers them.
    for (const [level, paint] of [['', colour.quiet], ['warning', colour.info], ['error', colour.wrong]]) {
      context.fillStyle = paint
      const xs = new Set(lane.marks.filter(event => event[0] !== null && event[4] === level).map(([time]) => Math.round(this.x(time))))
      for (const x of xs) context.fillRect(x - 1, lane.top + 1, 2, LANE.daemon - 2)
    }
  }

  paintLife(context, colour, lane) {
    const { daemon, top, node } = lane
    const { from, to } = this.page.run.lifetime
    this.fill(context, colour.valid, 0.28, { from, to }, top + 2, LANE.daemon - 4)
    this.paintTerms(context, colour, lane)
    for (const downtime of daemon.downtimes) {
      const { left, right } = this.extent(downtime)
      const paint = downtime.state.startsWith('exited') ? colour.wrong : colour.quiet
      this.fill(context, colour.paper, ['restarting', 'exited later'].includes(downtime.state) ? 0.6 : 1, downtime, top + 2, LANE.daemon - 4)
      const width = context.measureText(downtime.state).width + 8
      const hasText = right - left > width
      context.fillStyle = paint
      if (hasText) context.fillText(downtime.state, left + 4, top + LANE.daemon / 2)
      for (let x = left + (hasText ? width : 0); x < right - 2; x += 6) context.fillRect(x, top + LANE.daemon / 2, 3, 1)
    }
    if (!this.namesFaults) this.shade(context, colour, top, LANE.daemon, node)
  }

  /** Draw nothing: among the other charts, one shows who led. */
  paintTerms() {}

  fill(context, paint, alpha, period, top, height) {
    const { left, right } = this.extent(period)
    if (right < left) return
    context.save()
    Object.assign(context, { fillStyle: paint, globalAlpha: alpha })
    context.fillRect(left, top, Math.max(1, right - left), height)
    context.restore()
  }

  /** Return where a period begins and ends in the window. */
  extent({ from, to }) {
    return { left: Math.max(GUTTER, this.x(from)), right: Math.min(GUTTER + this.width, this.x(to ?? this.page.run.lifetime.to)) }
  }

  laneAt(y) {
    return this.lanes.find(({ top, kind }) => y >= top && y < top + LANE[kind])
  }

  /** Return the nearest marked line at a point, or else the downtime there, as an event. */
  at(x, y) {
    const lane = this.laneAt(y)
    const distance = ([time]) => (time === null ? Infinity : Math.abs(this.x(time) - x))
    const near = lane?.marks?.filter(event => distance(event) <= 3) ?? []
    const downtime = lane?.daemon?.downtimes.find(period => x >= this.extent(period).left && x <= this.extent(period).right)
    return near.find(event => event[4] === 'error') ?? near[0] ?? (downtime && [downtime.from, lane.label, `${lane.daemon.name}: ${downtime.state}`])
  }
}
