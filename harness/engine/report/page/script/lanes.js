// Assigns operations to rows: overlapping ones of a node, client or key need several.

const SPARSE = 40 // operations

/**
 * Return a lane for each process: successive ones share it. For a history without the number of clients, since each
 * unknown outcome ends a process there, and a long run has thousands.
 */
function sharedLanes({ process, begin, end, count }) {
  const spans = new Map()
  for (let i = 0; i < count; i++) {
    const span = spans.get(process[i])
    if (span) span.end = Math.max(span.end, end[i])
    else spans.set(process[i], { begin: begin[i], end: end[i] })
  }
  const lanes = []
  const found = new Map()
  for (const [name, { begin, end }] of spans) {
    let lane = lanes.find(lane => lane.end <= begin)
    if (!lane) lanes.push((lane = { first: name, count: 0 }))
    lane.end = end
    lane.count++
    found.set(name, lane)
  }
  for (const lane of lanes) lane.name = `client ${lane.first}${lane.count > 1 ? ` +${lane.count - 1}` : ''}`
  return found
}

class Lanes {
  constructor(operations, by) {
    const groups = new Map()
    const { begin, end, count } = operations
    const shared = by === 'client' && !operations.clients ? sharedLanes(operations) : null
    for (let i = 0; i < count; i++) {
      const code = shared ? shared.get(operations.process[i]) : operations.group(by, i)
      if (!groups.has(code)) {
        const name = code?.name ?? operations.groupName(by, i)
        groups.set(code, { name: by === 'key' && operations.key.has(i) ? `key ${name}` : name, rows: [], free: [] })
      }
      const { rows, free } = groups.get(code)
      let at = free.findIndex(time => time <= begin[i])
      if (at < 0) at = rows.push([]) - 1
      rows[at].push(i)
      free[at] = end[i]
    }
    this.operations = operations
    this.by = by
    this.groups = [...groups.values()].map(({ name, rows }) => ({ name, rows: rows.map(row => Uint32Array.from(row)) }))
    this.groups.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    if (by === 'node') this.groupByRole(operations.roles)
    this.rowOf = new Uint32Array(count)
    this.rows = this.groups.flatMap(group => group.rows.map(row => ({ group, row })))
    for (const [index, { row }] of this.rows.entries()) for (const i of row) this.rowOf[i] = index
  }

  /** Order nodes by role. Those without clients get a row too, which shows their faults. */
  groupByRole(roles) {
    const own = [...roles.keys()].map(node => this.groups.find(({ name }) => name === node) ?? { name: node, rows: [] })
    this.groups = [...own, ...this.groups.filter(({ name }) => !roles.has(name))]
  }

  /** Return whether a row has any operation in the window, and whether one is at least `long`. */
  contents(row, { min, max }, long) {
    const { begin, end, shown } = this.operations
    const last = lower(begin, max, row)
    let hasAny = false
    for (let index = Math.max(0, lower(begin, min, row) - 1); index < last; index++) {
      const i = row[index]
      if (!shown[i] || end[i] < min) continue
      hasAny = true
      if (end[i] - begin[i] >= long || last - index > SPARSE) return { hasAny, isSparse: false }
    }
    return { hasAny, isSparse: true }
  }

  /**
   * Distribute the height among the rows that have operations in the window.
   *
   * Rows with a few operations too short to tell apart share a lane: otherwise one busy instant, such as the final
   * reads, would need many lanes that are empty for the rest of the run.
   */
  fit(view, { most, head, gap, long }) {
    const wanted = []
    for (const { name, rows } of this.groups) {
      const lanes = []
      const sparse = []
      for (const row of rows) {
        const { hasAny, isSparse } = this.contents(row, view, long)
        if (hasAny && isSparse) sparse.push(row)
        else if (hasAny) lanes.push([row])
      }
      if (sparse.length) lanes.push(sparse)
      if (lanes.length || this.by === 'node') wanted.push({ name, lanes })
    }
    const count = wanted.reduce((sum, { lanes }) => sum + lanes.length, 0)
    const size = Math.max(3, Math.min(20, Math.floor((most - wanted.length * (head + gap)) / Math.max(1, count))))
    const groups = []
    const tops = new Map()
    let height = 0
    for (const { name, lanes } of wanted) {
      const own = head + lanes.length * size
      if (height + own > most) break
      lanes.forEach((rows, index) => rows.forEach(row => tops.set(row, height + head + index * size)))
      groups.push({ name, lanes, top: height, height: own })
      height += own + gap
    }
    return { size, tops, groups, height, hidden: wanted.length - groups.length }
  }
}
