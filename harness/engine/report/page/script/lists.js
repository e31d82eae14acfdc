// Long lists; only visible rows are elements of the page.

const ROW = 20
const SPARE = 6

class List {
  /** cells: returns the cells of an item as [text, class]. choose: called on a click or Enter. countRows: for items that wrap. */
  constructor(element, cells, choose, countRows) {
    Object.assign(this, { element, cells, choose, countRows, items: [], tops: [0], selected: -1 })
    element.onscroll = () => this.draw()
    element.onkeydown = event => this.press(event)
  }

  set(items) {
    this.items = items
    this.selected = -1
    this.tops = new Float64Array(items.length + 1)
    for (let i = 0; i < items.length; i++) this.tops[i + 1] = this.tops[i] + ROW * (this.countRows?.(items[i]) ?? 1)
    this.element.scrollTop = 0
    this.draw()
  }

  /** Scroll until an item is at a share of the list's height. */
  scrollTo(index, share) {
    this.element.scrollTop = this.tops[Math.max(0, index)] - Math.round((this.element.clientHeight * share) / ROW) * ROW
    this.draw()
  }

  press(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    if (step) {
      this.selected = Math.max(0, Math.min(this.items.length - 1, this.selected + step))
      const [top, bottom] = [this.tops[this.selected], this.tops[this.selected + 1]]
      const { scrollTop, clientHeight } = this.element
      if (top < scrollTop) this.element.scrollTop = top
      else if (bottom > scrollTop + clientHeight) this.element.scrollTop = bottom - clientHeight
      this.draw()
    } else if (event.key === 'Enter' && this.selected >= 0) this.choose(this.items[this.selected])
    else return
    event.preventDefault()
    event.stopPropagation()
  }

  draw() {
    const first = Math.max(0, lower(this.tops, this.element.scrollTop) - SPARE)
    const count = Math.ceil(this.element.clientHeight / ROW) + 2 * SPARE
    const rows = this.items.slice(first, first + count).map((item, index) => this.row(item, first + index))
    const end = document.createElement('i') // gives the list its height
    end.style.top = `${this.tops.at(-1) - 1}px`
    this.element.replaceChildren(...rows, end)
  }

  row(item, index) {
    const row = document.createElement('div')
    row.onclick = () => {
      this.selected = index
      this.draw()
      this.choose(item)
    }
    row.setAttribute('role', 'option')
    row.setAttribute('aria-selected', String(index === this.selected))
    row.style.top = `${this.tops[index]}px`
    row.style.height = `${this.tops[index + 1] - this.tops[index]}px`
    for (const [text, className = ''] of this.cells(item))
      row.append(Object.assign(document.createElement('span'), { textContent: text, title: text, className }))
    return row
  }
}
