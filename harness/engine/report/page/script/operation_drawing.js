// Draws many thousands of operations pixel by pixel, which takes nearly constant time.

const LIGHT = 90 // opacity between the stripes
const HATCH = 6 // distance of the stripes that mark refused operations, also without colours

/** Return a pattern of stripes in a colour. */
function hatched(context, colour) {
  const tile = Object.assign(document.createElement('canvas'), { width: HATCH, height: HATCH })
  const drawing = tile.getContext('2d')
  drawing.fillStyle = colour
  for (let y = 0; y < HATCH; y++) for (let x = 0; x < HATCH; x++) if ((x + y) % HATCH < HATCH / 2) drawing.fillRect(x, y, 1, 1)
  return context.createPattern(tile, 'repeat')
}

class Raster {
  canvas = document.createElement('canvas')

  begin(width, height) {
    if (width !== this.canvas.width || height !== this.canvas.height) {
      Object.assign(this.canvas, { width, height })
      this.context = this.canvas.getContext('2d')
      this.image = this.context.createImageData(width, height)
      this.pixels = new Uint32Array(this.image.data.buffer)
      this.best = new Uint8Array(width * height)
      this.cover = new Float32Array(width)
      this.top = new Uint8Array(width)
    }
    this.pixels.fill(0)
    this.best.fill(0)
  }

  show(context, left, top, ratio) {
    this.context.putImageData(this.image, 0, 0)
    context.drawImage(this.canvas, left, top, this.canvas.width / ratio, this.canvas.height / ratio)
  }

  /**
   * Draw the operations of some rows as bars in one lane. A pixel has the colour of its highest kind, and its opacity is the covered share.
   * Refused operations are hatched.
   */
  bars(operations, rows, { min, max }, palette, top, height) {
    const { begin, end, kind, shown } = operations
    const { cover, top: best, pixels } = this
    const { width } = this.canvas
    const scale = width / (max - min)
    cover.fill(0)
    best.fill(0)
    for (const row of rows) {
      const last = lower(begin, max, row)
      for (let index = Math.max(0, lower(begin, min, row) - 1); index < last; index++) {
        const i = row[index]
        const own = shown[i] ? kind[i] : DIM
        const from = Math.max(0, (begin[i] - min) * scale)
        const until = Math.min(width, (end[i] - min) * scale)
        const to = until - from > 5 ? until - 1 : Math.max(until, from + 0.3)
        for (let x = Math.floor(from); x < to && x < width; x++) {
          cover[x] += Math.min(to, x + 1) - Math.max(from, x)
          if (own > best[x]) best[x] = own
        }
      }
    }
    const start = top * width
    for (let x = 0; x < width; x++)
      if (cover[x]) pixels[start + x] = palette[best[x]] | ((best[x] > CHANGE ? 255 : 60 + 195 * Math.min(1, cover[x])) << 24)
    const refused = []
    for (let x = 0; x < width; x++) if (cover[x] && best[x] === FAIL) refused.push(x)
    for (let line = height - 1; line >= 0; line--) {
      const first = start + line * width
      if (line) pixels.copyWithin(first, start, start + width)
      for (const x of refused) if ((x + line) % HATCH >= HATCH / 2) pixels[first + x] = (palette[FAIL] | (LIGHT << 24)) >>> 0
    }
  }

  /** Plot a dot for each operation at its start and latency; overlapping dots are darker. */
  dots(operations, { min, max }, { least, most }, palette, ratio) {
    const { begin, height: heights, kind, shown } = operations
    const { pixels, best } = this
    const { width, height } = this.canvas
    const first = lower(begin, min)
    const last = lower(begin, max)
    const count = last - first
    const size = Math.round(ratio * (count > 20_000 ? 1 : count > 2_000 ? 2 : 4))
    const weight = count > 20_000 ? 80 : count > 2_000 ? 160 : 255
    const across = (width - size) / (max - min)
    const up = (height - size) / (most - least)
    for (let i = first; i < last; i++) {
      const own = shown[i] ? kind[i] : DIM
      const corner = Math.floor((most - heights[i]) * up) * width + Math.floor((begin[i] - min) * across)
      const isHollow = own === FAIL && size > 2
      for (let line = corner; line < corner + size * width; line += width)
        for (let at = line; at < line + size; at++) {
          if (own < best[at]) continue
          if (isHollow && line > corner && line < corner + (size - 1) * width && at > line && at < line + size - 1) continue
          const before = own === best[at] ? pixels[at] >>> 24 : 0
          best[at] = own
          pixels[at] = palette[own] | (Math.min(255, before + (own > CHANGE ? 220 : weight)) << 24)
        }
    }
  }
}
