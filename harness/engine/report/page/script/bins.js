// Rates and latencies of many operations, in bins of equal duration.

const BINS_IN_VIEW = 240
const LEAST_IN_BIN = 20

/** The bins of each width are computed once for the whole run, so that moving the window is fast. */
class Bins {
  constructor(operations, whole, finalPhase) {
    this.operations = operations
    this.finalPhase = finalPhase ?? Infinity
    this.least = (LEAST_IN_BIN * (whole.max - whole.min)) / (operations.count || 1)
    this.made = new Map()
  }

  for({ min, max }) {
    const width = stepFor(Math.max((max - min) / BINS_IN_VIEW, this.least), 1)
    if (!this.made.has(width)) this.made.set(width, this.make(width))
    return this.made.get(width)
  }

  /** Return for each bin its start, the number of shown operations by kind, and percentiles of their latencies, by nearest rank. */
  make(width) {
    const { begin, height, kind, shown, count } = this.operations
    const bins = []
    for (let i = 0, at = Math.floor(begin[0] / width); i < count; at++) {
      const counts = KINDS.map(() => 0)
      const heights = []
      for (const end = (at + 1) * width; i < count && begin[i] < end; i++) {
        if (!shown[i]) continue
        counts[kind[i]]++
        heights.push(height[i])
      }
      heights.sort((a, b) => a - b)
      const quantile = percent => heights[Math.ceil((heights.length * percent) / 100) - 1]
      bins.push({ from: at * width, counts, p50: quantile(50), p99: quantile(99) })
      // Skip long periods without operations.
      if (i < count && begin[i] > (at + 2) * width) at = Math.floor(begin[i] / width) - 1
    }
    const highestRate = some => (some.reduce((most, { counts }) => Math.max(most, counts.reduce((sum, count) => sum + count)), 0) * SECOND) / width
    const ofLoad = bins.filter(({ from }) => from + width <= this.finalPhase)
    return { width, bins, most: highestRate(bins), mostOfLoad: highestRate(ofLoad) }
  }
}

/** Return the bins that overlap a window. */
function binsWithin({ bins, width }, { min, max }) {
  return bins.filter(({ from }) => from + width >= min && from <= max)
}
