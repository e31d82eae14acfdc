// The page: one time window with its charts and lists. The URL contains the view.

const SETTLED_MS = 120

class Page {
  constructor(data) {
    this.element = document.getElementById('charts')
    this.chosen = -1
    this.hiddenKinds = new Set()
    this.overview = new Overview(this)
    this.readColours()
    this.steps = new Steps(this)
    this.parts = new Parts(this, data.about.parts)
    if (this.steps.all.length) this.timeline = new TestTimeline(this, data.about.leaders.length > 0)
    const ofNodes = this.timeline ? [Leaders] : [Leaders, NodeLanes]
    this.charts = [Ruler, ...ofNodes, FateChart, Latency, Rate, Clocks, LanesChart].map(Kind => new Kind(this))
    this.ruler = this.charts[0]
    this.details = new Details(this)
    this.pointer = new Pointer(this)
    this.makeLists()
    this.take(data)
    this.listen()
    this.follow()
  }

  /** Load the data of the run, again while it is in progress. */
  take({ about: run, array }) {
    const sawAll = this.view === this.whole // also before the first data
    const before = this.operations
    this.run = run
    this.operations = new Operations(run, array)
    if (typeof this.details.item === 'number') this.details.item = this.sameOperation(before, this.details.item)
    this.whole = this.findWhole()
    if (sawAll) this.view = this.whole
    this.groupings = this.findGroupings()
    const by = this.lanes?.by
    this.lanes = new Lanes(this.operations, this.groupings.includes(by) ? by : this.groupings[0])
    this.landmarks = this.rareFirst(run.events.filter(([time, , , kind]) => kind && time !== null))
    this.messages = new Messages(run.messages, array)
    this.filterOperations()
    document.body.classList.toggle('no-operations', !this.operations.count)
    this.overview.element.hidden = !this.operations.count
    this.prepareCharts()
    this.listenToCards()
  }

  /** Prepare for new data, or for another test of a shared cluster. */
  prepareCharts() {
    this.events = this.parts.select(this.run.events)
    this.steps.limitTo(this.parts.chosen, this.parts.all[0]?.firstStep)
    this.lists.events.offerSources()
    this.timeline?.prepare()
    for (const chart of this.charts) chart.element.hidden = !chart.prepare()
  }

  /** The time that the lists are about: that of the chosen step, or else the view of the charts. */
  get window() {
    const { chosen } = this.steps
    return chosen ? { min: chosen.from, max: chosen.to } : this.view
  }

  /** Return the time range of the run. A test may inject a fault before its first operation, or heal one after its last. */
  findWhole() {
    const { begin, last, count } = this.operations
    const { faults, hasTimes, isExcerpt, lifetime } = this.run
    const times = hasTimes && !isExcerpt ? faults.flatMap(({ from, to }) => [from, to ?? from]) : []
    if (count) times.push(begin[0], last)
    if (!count || this.timeline) times.push(lifetime.from, lifetime.to, this.steps.all.at(-1)?.to ?? lifetime.to)
    const [min, max] = [Math.min(...times), Math.max(...times)]
    const spare = Math.max(0.4, (max - min) * 0.004)
    return { min: min - spare, max: max + spare }
  }

  /** Return the row of an operation of earlier data: operations that completed since may come before it. */
  sameOperation({ begin, process }, i) {
    const { operations } = this
    let row = lower(operations.begin, begin[i])
    while (operations.begin[row] === begin[i] && operations.process[row] !== process[i]) row++
    return row
  }

  /** Return the possible groupings: imported histories may have no nodes, and transactions no keys. */
  findGroupings() {
    const { node, key, begin } = this.operations
    const has = column => begin.some((_, i) => column.has(i))
    const groupings = [...(has(node) ? ['node'] : []), 'client', ...(has(key) ? ['key'] : [])]
    for (const input of document.querySelectorAll('[name=by]')) input.parentElement.hidden = !groupings.includes(input.value)
    return groupings
  }

  /** Sort events by frequency, the rarest first, since they are the most informative. */
  rareFirst(events) {
    const counts = new Map()
    for (const [, , , kind] of events) counts.set(kind, (counts.get(kind) ?? 0) + 1)
    return events.sort((a, b) => counts.get(a[3]) - counts.get(b[3]))
  }

  readColours() {
    const style = getComputedStyle(document.documentElement)
    const names = [...KINDS, ...KINDS.map(name => `on-${name}`), 'ink', 'quiet', 'line', 'fault', 'paper', 'wrong', 'valid']
    this.colour = Object.fromEntries(names.map(name => [name, style.getPropertyValue(`--${name}`).trim()]))
    this.colour.hatched = hatched(this.overview.canvas.getContext('2d'), this.colour.fail)
    // In the byte order of pixels: blue, green, red.
    this.palette = KINDS.map(name => {
      const text = this.colour[name].slice(1)
      const parts = text.length === 3 ? [...text].map(letter => letter + letter) : text.match(/../g)
      return parseInt(parts.reverse().join(''), 16)
    })
  }

  makeLists() {
    const time = us => (us === null ? '' : this.run.hasTimes ? (us / SECOND).toFixed(4) : String(us))
    const choose = item => this.details.show(item)
    const operation = (i, { operations } = this) => [
      [time(operations.begin[i])],
      [`p${operations.process[i]} ${operations.node.has(i) ? operations.node.text(i) : ''}`],
      [operations.what(i)],
      [operations.lasted[i] < 0 || !this.run.hasTimes ? '' : lengthText(operations.lasted[i])],
      [operations.ending(i), operations.outcome[i] ? '' : 'quiet'],
    ]
    this.lists = {
      operations: new List(document.getElementById('operations'), operation, choose),
      events: new EventList(this, us => (this.run.hasTimes ? (us / SECOND).toFixed(3) : String(us))),
    }
  }

  // ---- the view

  /** Show a time window within the run; the lists are updated when it no longer moves. step: whose time it is. */
  show(view, step) {
    const { min, max } = view
    if (view !== this.view) this.steps.mark(step)
    const most = this.whole.max - this.whole.min
    const width = Math.max(4, Math.min(max - min, most))
    const middle = (min + max) / 2
    const from = Math.max(this.whole.min, Math.min(middle - width / 2, this.whole.max - width))
    this.view = { min: from, max: from + width }
    this.draw()
    this.settleLater()
  }

  settleLater() {
    clearTimeout(this.settling)
    this.settling = setTimeout(() => this.settle(), SETTLED_MS)
  }

  draw() {
    this.frame ??= requestAnimationFrame(() => this.drawNow())
  }

  drawNow() {
    this.frame = undefined
    for (const chart of [this.timeline, this.overview, ...this.charts]) if (chart?.canvas.clientWidth) chart.draw()
    this.pointer.draw()
  }

  settle() {
    this.settling = undefined
    this.draw()
    const found = this.operations.within(this.window)
    this.lists.operations.set(found)
    const total = found.length || this.operations.shown.reduce((sum, shown) => sum + shown, 0)
    document.getElementById('matches').textContent = found.length ? '' : total ? `none in this window, ${total.toLocaleString('en')} outside` : 'no operation matches'
    document.getElementById('operations-count').textContent = found.length.toLocaleString('en')
    this.lists.events.show()
    if (this.timeline) this.steps.describe(found)
    this.saveLink()
  }

  /** Write the view into the URL. */
  saveLink() {
    history.replaceState(null, '', this.link())
  }

  /** Return the URL fragment of this view. */
  link() {
    const parts = new URLSearchParams()
    const { min, max } = this.view
    if (this.parts.name !== undefined) parts.set('test', this.parts.name)
    if (this.steps.chosen) parts.set('step', this.steps.all.indexOf(this.steps.chosen))
    else if (this.timeline || max - min < (this.whole.max - this.whole.min) * 0.999) parts.set('t', `${Math.round(min)}-${Math.round(max)}`)
    if (this.lanes.by !== this.groupings[0]) parts.set('by', this.lanes.by)
    const filter = document.getElementById('filter').value
    if (filter) parts.set('filter', filter)
    if (this.hiddenKinds.size) parts.set('hide', [...this.hiddenKinds].join(' '))
    if (this.chosen >= 0) parts.set('anomaly', this.chosen + 1)
    if (typeof this.details.item === 'number') parts.set('operation', this.details.item)
    return `#${parts}`
  }

  /** Show the view in the URL. */
  follow() {
    const parts = new URLSearchParams(location.hash.slice(1))
    this.parts.follow(parts.get('test'))
    if (this.parts.all.length) this.prepareCharts()
    const by = this.groupings.includes(parts.get('by')) ? parts.get('by') : this.groupings[0]
    document.querySelector(`[name=by][value=${by}]`).checked = true
    this.groupBy(by)
    this.choose(parseInt(parts.get('anomaly') ?? '0', 10) - 1)
    this.hiddenKinds = new Set(KINDS.slice(READ).filter(kind => (parts.get('hide') ?? '').split(' ').includes(kind)))
    const [, min, max] = /^(-?\d+)-(-?\d+)$/.exec(parts.get('t') ?? '') ?? []
    this.filter(parts.get('filter') ?? '')
    const step = this.steps.all[parts.get('step')] ?? this.steps.firstShown
    if (min !== undefined) this.show({ min: +min, max: +max })
    else if (this.chosen >= 0) this.zoomTo(this.run.anomalies[this.chosen])
    else if (step) this.steps.choose(step)
    else this.showAll()
    const pinned = parseInt(parts.get('operation'), 10)
    this.details.show(pinned in this.operations.begin ? pinned : undefined)
    // Scroll after the charts have got their heights.
    if (parts.size && !this.timeline) requestAnimationFrame(() => document.getElementById('run').scrollIntoView())
  }

  groupBy(by) {
    if (by === this.lanes.by) return
    this.lanes = new Lanes(this.operations, by)
  }

  filter(text) {
    const field = document.getElementById('filter')
    if (field.value !== text) field.value = text
    this.filterOperations()
    this.show(this.view)
  }

  /** Apply the filter and the kinds that are switched off to all charts. */
  filterOperations() {
    const { operations, hiddenKinds } = this
    operations.filter(document.getElementById('filter').value)
    if (hiddenKinds.size) {
      operations.isFiltered = true
      for (let i = 0; i < operations.count; i++) if (hiddenKinds.has(KINDS[operations.kind[i]])) operations.shown[i] = 0
    }
    this.bins = new Bins(operations, this.whole, this.run.finalPhase)
    for (const button of document.querySelectorAll('#kinds button')) button.setAttribute('aria-pressed', String(!hiddenKinds.has(button.value)))
  }

  /** Switch a kind of operation on or off. only: hide all others, or show all if they are hidden already. */
  toggleKind(kind, only) {
    const others = KINDS.slice(READ).filter(other => other !== kind)
    if (only) this.hiddenKinds = new Set(others.every(other => this.hiddenKinds.has(other)) ? [] : others)
    else if (!this.hiddenKinds.delete(kind)) this.hiddenKinds.add(kind)
    this.filterOperations()
    this.show(this.view)
  }

  zoomTo(anomaly) {
    const { min, max } = momentOf(anomaly, this.operations, this.run.faults)
    const room = Math.max((max - min) * 0.3, this.run.hasTimes ? 100 : 2)
    if (min <= max) this.show({ min: min - room, max: max + room })
  }

  choose(index) {
    this.chosen = index in this.run.anomalies ? index : -1
    for (const [other, card] of this.cards.entries()) card.classList.toggle('chosen', other === this.chosen)
  }

  /** Show an anomaly; if it concerns one key, filter by that key. */
  goTo(index) {
    const anomaly = this.run.anomalies[index]
    const { key } = this.operations
    const keys = new Set(anomaly.rows.filter(i => key.has(i)).map(i => key.text(i)))
    this.choose(index)
    this.filter(keys.size === 1 && /^\S+$/.test([...keys][0]) ? `key:${[...keys][0]}` : '')
    this.zoomTo(anomaly)
    const calm = matchMedia('(prefers-reduced-motion: reduce)').matches
    document.getElementById(this.operations.count || !this.timeline ? 'run' : 'stage').scrollIntoView({ behavior: calm ? 'auto' : 'smooth' })
  }

  reset() {
    this.choose(-1)
    this.filter('')
    this.showAll()
  }

  /** Show the whole run, or the chosen test's part of it. */
  showAll() {
    const { chosen } = this.parts
    this.show(chosen ? { min: chosen.from, max: chosen.to ?? this.whole.max } : { ...this.whole })
  }

  /** Format a time; a history without times has only the order of its events. */
  timeText(us, step) {
    return this.run.hasTimes ? momentText(us, step) : `event ${Math.round(us)}`
  }

  anomalyName(index) {
    const heading = this.cards[index]?.closest('article').querySelector('h3').firstChild.textContent
    return `anomaly ${index + 1}: ${heading?.trim().replace(/ ×\d+$/, '')}`
  }

  // ---- input

  /** Make cards and rows of faults show their time range when clicked. */
  listenToCards() {
    this.cards = [...document.querySelectorAll('.card')]
    for (const [index, card] of this.cards.entries()) {
      const { rows, records } = this.run.anomalies[index]
      if (!this.operations.count && !rows.length && !records.length) continue
      const button = Object.assign(document.createElement('button'), { type: 'button', textContent: 'show in the run ↓' })
      button.onclick = () => this.goTo(index)
      card.querySelector('h3').append(button)
    }
    for (const row of document.querySelectorAll('#last-lines tr')) {
      const { at } = row.dataset
      row.tabIndex = 0
      row.onclick = () => this.lists.events.reveal(at && +at, row.cells[1].textContent, row.cells[2].firstChild.textContent)
      row.onkeydown = ({ key }) => key === 'Enter' && row.click()
    }
    for (const [index, row] of document.querySelectorAll('tr[data-begin]').entries()) {
      row.tabIndex = 0
      row.onclick = () => {
        const { from, to } = this.run.faults[index]
        const end = to ?? this.whole.max
        const room = (end - from) * 0.3
        this.show({ min: from - room, max: end + room })
        this.details.show(this.run.faults[index])
      }
      row.onkeydown = ({ key }) => key === 'Enter' && row.click()
    }
  }

  listen() {
    document.getElementById('whole').onclick = () => this.reset()
    document.getElementById('filter').oninput = ({ target }) => this.filter(target.value)
    document.getElementById('by').onchange = ({ target }) => {
      this.groupBy(target.value)
      this.show(this.view)
    }
    for (const button of document.querySelectorAll('#kinds button')) {
      button.onclick = () => this.toggleKind(button.value)
      button.ondblclick = () => this.toggleKind(button.value, true)
    }
    new Gestures(this)
    new ResizeObserver(() => this.draw()).observe(this.timeline?.element ?? this.element)
    addEventListener('hashchange', () => this.follow())
    for (const query of ['(prefers-color-scheme: dark)', 'print'])
      matchMedia(query).addEventListener('change', () => {
        this.readColours()
        this.drawNow() // there are no animation frames while printing
      })
  }
}
