'use strict'
// Unpacks the data of the run: a description followed by typed arrays.

const ARRAYS = { int8: Int8Array, int16: Int16Array, int32: Int32Array, float64: Float64Array }
const DOT = ' · '

/** Unpack base64 of deflated bytes; return the description, and a function that returns its arrays. */
async function unpack(text) {
  const letters = atob(text)
  const packed = new Uint8Array(letters.length)
  for (let i = 0; i < packed.length; i++) packed[i] = letters.charCodeAt(i)
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream('deflate'))
  const buffer = await new Response(stream).arrayBuffer()
  const size = new DataView(buffer).getUint32(0, true)
  const about = JSON.parse(new TextDecoder().decode(new Uint8Array(buffer, 4, size)))
  const array = ({ type, at, length }) => joined(new Uint8Array(buffer, 4 + size + at), ARRAYS[type], length)
  return { about, array }
}

/** Return an array whose bytes are separate: the first ones of all numbers, then the second ones, and so on. */
function joined(bytes, Numbers, length) {
  const size = Numbers.BYTES_PER_ELEMENT
  const found = new Uint8Array(length * size)
  for (let part = 0, from = 0; part < size; part++) for (let i = part; i < found.length; i += size) found[i] = bytes[from++]
  return new Numbers(found.buffer)
}

/** Return the running sums of steps in whole microseconds, which compare exactly. */
function summed(steps) {
  const sums = new Float64Array(steps.length)
  for (let i = 0, sum = 0; i < steps.length; i++) sums[i] = sum += steps[i]
  return sums
}

/** Return an object in which each description of an array or a column is replaced by that. */
function expanded(about, array) {
  const expand = part => (part?.type ? array(part) : part?.kind ? new COLUMNS[part.kind](part, array) : part)
  return Object.fromEntries(Object.entries(about).map(([name, part]) => [name, expand(part)]))
}

/** A column has three methods: whether a row has a value, its text, and a code that equal values share. */
class Column {
  constructor(about, array) {
    Object.assign(this, expanded(about, array))
  }
  code(i) {
    return i
  }
}

class Numbers extends Column {
  has(i) {
    return !this.present || this.present[i] === 1
  }
  text(i) {
    return this.has(i) ? String(this.items[i]) : 'null'
  }
  code(i) {
    return this.has(i) ? this.items[i] : null
  }
}

class Words extends Column {
  has(i) {
    return this.items[i] >= 0
  }
  text(i) {
    return this.words[this.items[i]] ?? 'null'
  }
  code(i) {
    return this.items[i]
  }
}

class Lists extends Column {
  has(i) {
    return this.lengths[i] >= 0
  }
  text(i) {
    const length = this.lengths[i]
    if (length < 0) return 'null'
    if (length === 2) return `[${this.before[i]}, ${this.last[i]}]`
    return length < 2 ? `[${length ? this.last[i] : ''}]` : `[${length} items, last ${this.last[i]}]`
  }
}

class Transactions extends Column {
  has(i) {
    return this.present[i] === 1
  }
  text(i) {
    const parts = []
    for (let at = this.offsets[i]; at < this.offsets[i + 1]; at++) {
      const value = (this.isList[at] ? this.listed : this.scalar).text(at)
      const arrow = this.f.text(at) === 'r' ? '→' : '←'
      parts.push(`${this.key.text(at)} ${arrow} ${value}`)
    }
    return parts.join(DOT)
  }
}

const COLUMNS = { numbers: Numbers, words: Words, lists: Lists, transactions: Transactions }
