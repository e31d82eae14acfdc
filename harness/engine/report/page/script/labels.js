// Places texts so that none covers another.

const LETTER = 7.3 // width of a letter in the font MONO

class Labels {
  boxes = []

  /** Return the top of the free space that is nearest to a box, at most `reach` pixels away; undefined if there is none. */
  place(left, top, width, height, reach = 0) {
    for (let shift = 0; shift <= reach; shift += height)
      for (const at of [top + shift, top - shift]) {
        if (this.boxes.some(box => left < box.right && left + width > box.left && at < box.bottom && at + height > box.top)) continue
        this.boxes.push({ left, right: left + width, top: at, bottom: at + height })
        return at
      }
    return undefined
  }
}

/** Return the first text that fits into a width, if any. */
function fitting(texts, width) {
  return texts.find(text => text.length * LETTER <= width)
}

function shortened(text, letters) {
  return text.length > letters ? `${text.slice(0, letters - 1)}…` : text
}
