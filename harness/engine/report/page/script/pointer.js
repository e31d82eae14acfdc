// What is under the pointer: a tooltip, and a line through all charts with its time.

class Pointer {
  constructor(page) {
    const add = (parent, className) => parent.appendChild(Object.assign(document.createElement('div'), { className, hidden: true }))
    this.page = page
    this.tip = document.getElementById('tip')
    this.line = add(page.element, 'crosshair')
    this.time = add(page.ruler.element, 'time')
  }

  /** Follow a pointer event on a chart; without one, the pointer is elsewhere. */
  follow(event, chart) {
    this.on = event && { chart, x: event.offsetX, y: event.offsetY, left: event.clientX, top: event.clientY }
    this.draw()
  }

  /** Draw again after the pointer or the window has moved. */
  draw() {
    const { on, page, tip, line, time } = this
    const item = on?.chart.at?.(on.x, on.y)
    tip.hidden = item === undefined
    if (item !== undefined) {
      const { title, summary } = page.details.describe(item)
      tip.textContent = [title, ...summary].join('\n')
      tip.style.translate = `${Math.max(0, Math.min(on.left + 14, innerWidth - tip.offsetWidth - 8))}px ${Math.min(on.top + 16, innerHeight - tip.offsetHeight - 8)}px`
    }
    const at = on?.chart.timeAt(on.x)
    line.hidden = time.hidden = on?.chart === page.timeline || !(at >= page.view.min && at <= page.view.max)
    if (line.hidden) return
    const x = page.ruler.x(at)
    line.style.translate = `${x}px`
    time.textContent = page.timeText(at, (page.view.max - page.view.min) / page.ruler.width)
    time.style.translate = `${Math.max(0, Math.min(x - time.offsetWidth / 2, page.ruler.canvas.clientWidth - time.offsetWidth))}px`
  }
}
