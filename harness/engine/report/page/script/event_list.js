// The logs of all nodes in one list, with the test's own output and the other events.
//
// An event is [time, source, text, kind of record, level, earliest time, latest time]. Those outside the window are
// dimmed instead of hidden, since the cause of a failure is often logged before it.

const MOST_ROWS = 12 // of one event

class EventList {
  constructor(page, timeText) {
    this.page = page
    this.element = document.getElementById('events')
    this.search = document.getElementById('search')
    this.onlyProblems = document.getElementById('problems')
    // Beside the steps there is no room for two times, which the details have.
    const rangeText = (at, earliest, latest) => (page.timeline ? `${at < latest ? '≥' : '≤'}${timeText(at)}` : `${timeText(earliest)} to ${timeText(latest)}`)
    const cells = event => {
      const [at, who, text, , level, earliest, latest] = event
      const time = at === null ? 'no time' : latest === undefined ? timeText(at) : rangeText(at, earliest, latest)
      const outside = this.isInWindow(event) ? '' : ' outside'
      return [[time, outside], [who, `${who === OWN_SOURCE ? 'own' : 'quiet'}${outside}`], [text, `text is-${level}${outside}`]]
    }
    this.list = new List(this.element, cells, event => page.details.show(event), ([, , text]) => this.countRows(text))
    this.search.oninput = this.onlyProblems.onchange = () => this.show()
    new ResizeObserver(() => this.element.clientWidth !== this.width && this.page.window && this.show()).observe(this.element)
  }

  isInWindow([time, , , , , earliest = time, latest = time]) {
    const { min, max } = this.page.window
    return time === null || (latest >= min && earliest <= max)
  }

  /** Return how many rows a text takes. Its font has letters of one width, and it is broken anywhere. */
  countRows(text) {
    const rows = text.includes('\n') ? text.split('\n').reduce((sum, line) => sum + Math.ceil((line.length || 1) / this.letters), 0) : Math.ceil(text.length / this.letters)
    return Math.max(1, Math.min(MOST_ROWS, rows))
  }

  /** Offer a switch for each node, and one for the test. */
  offerSources() {
    const nodes = new Set(this.page.run.daemons.map(({ node }) => node))
    const names = [...(this.page.events.some(([, who]) => who === OWN_SOURCE) ? [OWN_SOURCE] : []), ...nodes]
    const choose = name => {
      this.onlySource = this.onlySource === name ? undefined : name
      this.offerSources()
      this.show()
    }
    const button = (name, text) => make('button', { type: 'button', ariaPressed: String(name === this.onlySource), onclick: () => choose(name) }, text)
    document.getElementById('sources').replaceChildren(...(names.length > 1 ? [button(undefined, 'all'), ...names.map(name => button(name, name))] : []))
  }

  /** List the events that the reader asks for, and scroll to the window. */
  show() {
    const { page, element, onlySource } = this
    const words = this.search.value.toLowerCase().split(/\s+/).filter(Boolean)
    const fits = ([, who, text, , level]) =>
      (!onlySource || who === onlySource || who.startsWith(`${onlySource} `)) &&
      (!this.onlyProblems.checked || level === 'error' || level === 'warning') &&
      words.every(word => text.toLowerCase().includes(word))
    const events = page.events.filter(fits)
    const inside = events.filter(event => event[0] !== null && this.isInWindow(event)).length
    const dropped = page.parts.test?.dropped ? `; the test's first ${page.parts.test.dropped.toLocaleString('en')} lines were not kept` : ''
    document.getElementById('events-count').textContent = `${inside.toLocaleString('en')} of ${events.length.toLocaleString('en')} in this window${dropped}`
    element.parentElement.hidden = !page.events.length

    this.width = element.clientWidth
    // Some times are ranges, as when a log has only whole seconds.
    element.parentElement.style.setProperty('--time-width', page.timeline ? '64px' : '136px')
    const head = document.getElementById('events-head')
    this.letters = Math.max(10, Math.floor((head.lastChild.clientWidth - (head.clientWidth - this.width)) / LETTER))
    this.list.set(events)
    // A failure is at the end of its window, and what led to it comes before.
    const { min, max } = page.window
    const firstFrom = time => events.findLastIndex(([at]) => at === null || at < time) + 1
    if (page.steps.chosen?.hasFailed) this.list.scrollTo(firstFrom(max + 1), 0.85)
    else if (page.view.min > page.whole.min || !page.events.some(([time]) => time === null)) this.list.scrollTo(firstFrom(min), 0.15)
  }

  /** Scroll to a line, with the lines around it. */
  reveal(time, source, text) {
    this.search.value = ''
    this.onlyProblems.checked = false
    this.onlySource = undefined
    this.offerSources()
    this.show()
    const isIt = ([at, who, words, , , earliest = at]) => who === source && words.startsWith(text.replace(/…$/, '')) && (time === undefined || earliest <= time)
    this.list.selected = this.list.items.findLastIndex(isIt)
    this.list.scrollTo(this.list.selected, 0.5)
    this.element.scrollIntoView({ block: 'center' })
  }
}
