// What keys, mouse and touch do with the charts.

const CLICK_PIXELS = 4

class Gestures {
  constructor(page) {
    this.page = page
    for (const chart of page.charts) this.listenTo(chart)
    this.listenToOverview(page.overview)
    if (page.timeline) this.listenToOverview(page.timeline)
    document.addEventListener('keydown', event => this.press(event))
  }

  press(event) {
    const { page } = this
    if (event.target.matches('input[type=search], select') || event.ctrlKey || event.metaKey || event.altKey) return
    const { min, max } = page.view
    const width = max - min
    const count = page.run.anomalies.length
    const key = event.key.toLowerCase()
    const [left, right] = { a: [-0.2, -0.2], d: [0.2, 0.2], w: [0.2, -0.2], s: [-0.33, 0.33] }[key] ?? []
    if (left !== undefined) page.show({ min: min + left * width, max: max + right * width })
    else if (key === 'escape' && page.details.item !== undefined) page.details.show()
    else if (key === 'escape') page.reset()
    else if (count && key === 'n') page.goTo((page.chosen + 1) % count)
    else if (count && key === 'p') page.goTo((Math.max(page.chosen, 0) + count - 1) % count)
  }

  listenTo(chart) {
    const { page } = this
    const { canvas } = chart
    const move = (pixels, { min, max } = page.view) => {
      const step = (pixels * (max - min)) / chart.width
      page.show({ min: min + step, max: max + step })
    }
    const wheel = event => {
      const { min, max } = page.view
      if (event.ctrlKey || event.metaKey) {
        const factor = Math.exp(Math.max(-60, Math.min(60, event.deltaY)) / 150)
        const time = chart.timeAt(event.offsetX)
        page.show({ min: time - (time - min) * factor, max: time + (max - time) * factor })
      } else if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) move(event.deltaX)
      else return // the page scrolls
      event.preventDefault()
    }
    canvas.addEventListener('wheel', wheel, { passive: false })
    let held = null
    canvas.onpointerdown = event => {
      canvas.setPointerCapture(event.pointerId)
      held = { x: event.clientX, view: page.view }
    }
    canvas.onpointermove = event => {
      if (held && Math.abs(held.x - event.clientX) >= CLICK_PIXELS) held.moved = true
      if (held?.moved) move(held.x - event.clientX, held.view)
      page.pointer.follow(held?.moved ? undefined : event, chart)
    }
    canvas.onpointerup = event => {
      if (held && !held.moved) page.details.show(chart.at?.(event.offsetX, event.offsetY))
      held = null
    }
    canvas.onpointercancel = () => (held = null)
    canvas.onpointerleave = () => page.pointer.follow()
  }

  /** In the overview, dragging selects a window, and a click moves it. In a test's timeline, a click chooses what is there. */
  listenToOverview(overview) {
    const { page } = this
    const { canvas } = overview
    let from = null
    canvas.onpointerdown = event => {
      canvas.setPointerCapture(event.pointerId)
      from = event.offsetX
    }
    canvas.onpointermove = event => {
      page.pointer.follow(event, overview)
      if (from === null || Math.abs(event.offsetX - from) < CLICK_PIXELS) return
      const [min, max] = [from, event.offsetX].sort((a, b) => a - b).map(x => overview.timeAt(x))
      page.show({ min, max })
    }
    canvas.onpointerup = event => {
      const isClick = from !== null && Math.abs(event.offsetX - from) < CLICK_PIXELS
      if (isClick && overview === page.timeline) overview.click(event.offsetX, event.offsetY)
      else if (isClick) {
        const half = (page.view.max - page.view.min) / 2
        const time = overview.timeAt(event.offsetX)
        page.show({ min: time - half, max: time + half })
      }
      from = null
    }
    canvas.onpointerleave = () => page.pointer.follow()
  }
}
