// The operations of the run in columns, sorted by start, and their filter.

const KINDS = ['dim', 'read', 'change', 'fail', 'info'] // in a pixel with several, the last one is visible
const ENDINGS = ['ok', 'refused', 'outcome unknown']
const [DIM, READ, CHANGE, FAIL, INFO] = [0, 1, 2, 3, 4]

const NO_VALUES = { kind: 'words', items: [], words: [] }
const NO_OPERATIONS = {
  ...Object.fromEntries(['start', 'lasted', 'process', 'outcome', 'applied', 'changes'].map(name => [name, []])),
  ...Object.fromEntries(['f', 'key', 'argument', 'result', 'node', 'error'].map(name => [name, NO_VALUES])),
}

class Operations {
  constructor({ operations: columns = NO_OPERATIONS, clients, roles = [] }, array) {
    Object.assign(this, expanded(columns, array)) // `fates` is null if no operation is a write
    this.begin = summed(this.start)
    this.count = this.begin.length
    this.clients = clients
    this.roles = new Map(roles) // the role of each node, role by role
    this.measure()
    this.kind = Uint8Array.from(this.outcome, (outcome, i) => (outcome ? CHANGE + outcome : this.changes[i] ? CHANGE : READ))
    this.shown = new Uint8Array(this.count).fill(1)
  }

  /** Compute the ends; an operation that never completed lasts until the end of the run. */
  measure() {
    const { begin, lasted } = this
    this.last = 0
    for (let i = 0; i < this.count; i++) this.last = Math.max(this.last, begin[i] + Math.max(lasted[i], 0))
    this.end = begin.map((time, i) => (lasted[i] < 0 ? this.last : time + lasted[i]))
    // Latencies have a logarithmic scale that starts at a microsecond.
    this.height = Float32Array.from(this.end, (time, i) => Math.log10(Math.max(time - begin[i], 1)))
  }

  client(i) {
    return this.clients ? this.process[i] % this.clients : this.process[i]
  }

  /** Return the code of the node, client or key by which operations are grouped. */
  group(by, i) {
    return by === 'client' ? this.client(i) : this[by].code(i)
  }

  groupName(by, i) {
    if (by === 'client') return `client ${this.client(i)}`
    return this[by].has(i) ? this[by].text(i) : '–'
  }

  what(i) {
    if (this.argument instanceof Transactions) return (this.outcome[i] === 0 && this.result.has(i) ? this.result : this.argument).text(i)
    const parts = [this.f.text(i)]
    if (this.key.has(i)) parts.push(this.key.text(i))
    if (this.argument.has(i)) parts.push('←', this.argument.text(i))
    if (this.outcome[i] === 0 && (this.result.has(i) || !this.argument.has(i))) parts.push('→', this.result.text(i))
    if (!this.applied[i]) parts.push('(not applied)')
    return parts.join(' ')
  }

  ending(i) {
    return this.error.has(i) ? this.error.text(i) : ENDINGS[this.outcome[i]]
  }

  /** Show only operations that match every word: `key:3`, `node:n1`, `process:7`, `f:write`, or part of the text. */
  filter(text) {
    const words = text.toLowerCase().split(/\s+/).filter(Boolean)
    const named = []
    const free = []
    for (const word of words) {
      const [, name, value] = /^(key|node|f|process|client):(.+)$/.exec(word) ?? []
      if (name) named.push([name, value])
      else free.push(word)
    }
    const fits = i =>
      named.every(([name, value]) => this.named(name, i) === value) &&
      (!free.length || free.every((word, _, __, text = `${this.what(i)} ${this.ending(i)} ${ENDINGS[this.outcome[i]]}`.toLowerCase()) => text.includes(word)))
    this.isFiltered = words.length > 0
    for (let i = 0; i < this.count; i++) this.shown[i] = !words.length || fits(i) ? 1 : 0
  }

  named(name, i) {
    if (name === 'process') return String(this.process[i])
    if (name === 'client') return String(this.client(i))
    return this[name].text(i).toLowerCase()
  }

  /** Return the shown operations that overlap a window, by start. */
  within({ min, max }) {
    const found = []
    for (let i = 0, last = lower(this.begin, max); i < last; i++) if (this.shown[i] && this.end[i] >= min) found.push(i)
    return found
  }
}

/** Return the first index in a sorted column, or in its rows `rows`, with at least this value. */
function lower(column, value, rows) {
  let low = 0
  let high = (rows ?? column).length
  while (low < high) {
    const middle = (low + high) >> 1
    if (column[rows ? rows[middle] : middle] < value) low = middle + 1
    else high = middle
  }
  return low
}
