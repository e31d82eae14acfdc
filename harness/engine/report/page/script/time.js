// Formats times and durations, given in microseconds.

const SECOND = 1e6

function lengthText(us) {
  const [size, unit] = us >= SECOND ? [us / SECOND, 's'] : us >= 1000 ? [us / 1000, 'ms'] : [us, 'µs']
  return `${+size.toPrecision(3)} ${unit}`
}

/** Return a step of 1, 2 or 5 times a power of ten that divides a span into about `count` parts. */
function stepFor(span, count) {
  const wanted = span / count
  const power = 10 ** Math.floor(Math.log10(wanted))
  return power * [1, 2, 5, 10].find(step => step * power >= wanted * 0.999)
}

function ticks({ min, max }, count) {
  const step = stepFor(max - min, count)
  const found = []
  for (let at = Math.ceil(min / step); at * step <= max; at++) found.push(at * step)
  return found
}

/** Format a time with enough decimals to distinguish steps. */
function momentText(us, step) {
  const decimals = Math.max(0, Math.min(6, Math.ceil(-Math.log10(step / SECOND) - 1e-9)))
  return `${(us / SECOND).toFixed(decimals)} s`
}
