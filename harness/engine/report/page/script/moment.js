// Which part of the run shows an anomaly.

const FAR = 4

/** Return the time range of operations and trace records. */
function timeRange({ rows, records }, { begin, end, lasted }) {
  const times = rows.flatMap(i => [begin[i], lasted[i] < 0 ? begin[i] : end[i]])
  for (const [time] of records) times.push(time)
  return { min: Math.min(...times), max: Math.max(...times) }
}

/**
 * Return the time range that shows why an anomaly happened. That is its whole proof, unless the last operations
 * came much later than the others, with a fault between them, as when a final read misses an acknowledged write.
 * Then it ends at the fault.
 */
function momentOf(anomaly, operations, faults) {
  const whole = timeRange(anomaly, operations)
  const { begin, node } = operations
  const rows = anomaly.rows.toSorted((a, b) => begin[a] - begin[b])
  const splits = rows.slice(1).map((i, index) => {
    const early = rows.slice(0, index + 1)
    const { min, max } = timeRange({ rows: early, records: [] }, operations)
    return { early, min, max, next: begin[i], wait: begin[i] - max }
  })
  if (!splits.length) return whole
  const { early, min, max, next } = splits.reduce((a, b) => (b.wait > a.wait ? b : a))
  const nodes = new Set(early.filter(i => node.has(i)).map(i => node.text(i)))
  const changes = faults
    .flatMap(({ nodes: hit, from, to }) => [from, to].map(time => ({ time, isNear: hit.some(name => nodes.has(name)) })))
    .filter(({ time }) => time !== null && time >= max && time < next)
    .sort((a, b) => b.isNear - a.isNear || a.time - b.time)
  if (!changes.length) return whole
  const moment = { min, max: changes[0].time }
  return whole.max - whole.min > FAR * (moment.max - min) ? moment : whole
}
