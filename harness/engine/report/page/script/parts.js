// The tests of a run, and which of them the page shows. Each test of a shared cluster has a part of the run.

const OWN_SOURCE = 'test'

class Parts {
  constructor(page, parts) {
    this.page = page
    this.all = parts.map((part, index) => ({ ...part, endStep: parts[index + 1]?.firstStep ?? Infinity }))
    this.tests = [...document.querySelectorAll('#tests article')].map(element => ({ element, ...JSON.parse(element.querySelector('script').textContent) }))
    this.test = this.tests.at(-1)
    this.element = document.getElementById('part')
    if (!parts.length) return

    const outcomes = new Map(this.tests.map(({ id, element }) => [id, `${element.querySelector('.badge').textContent}: `]))
    const options = this.all.map(({ test, name }, index) => make('option', { value: index }, `${outcomes.get(test) ?? ''}${name}`))
    this.menu = make('select', { ariaLabel: 'Test', onchange: () => (location.hash = `test=${this.menu.value}`) }, make('option', { value: 'all' }, 'the whole run'), ...options)
    this.element.hidden = false
  }

  /** Show the part that the URL names. By default that is the test which has ended the run, if one has. */
  follow(name) {
    const last = this.all.at(-1)
    this.chosen = name === null ? (last?.to === null ? last : undefined) : this.all[name]
    const { chosen } = this
    if (!this.all.length) return

    this.test = chosen && this.tests.findLast(({ id }) => id === chosen.test)
    for (const test of this.tests) test.element.hidden = test !== this.test
    document.getElementById('tests')?.setAttribute('class', this.test?.element.className ?? '')
    if (this.test) document.title = `${this.test.element.querySelector('.badge').textContent}: ${chosen.name}`
    // The verdict of the run belongs to the test that has ended it.
    const hasOwnVerdict = chosen !== undefined && chosen.to !== null
    document.body.classList.toggle('one-part', hasOwnVerdict)
    this.menu.value = this.name ?? 'all'
    const verdict = hasOwnVerdict ? `Checkers: ${chosen.doubts.length ? 'unknown' : 'no anomaly up to the end of this test'}` : ''
    const remarks = hasOwnVerdict ? [...chosen.doubts, ...chosen.warnings.map(text => `warning: ${text}`)] : []
    this.element.replaceChildren(
      ...(verdict ? [make('p', {}, verdict)] : []),
      ...remarks.map(text => make('p', { className: 'doubt' }, text)),
      make('p', {}, make('small', {}, 'This cluster was shared. Show '), this.menu),
    )
  }

  /** The name of the shown part in a URL; undefined if the cluster was not shared. */
  get name() {
    return this.all.length ? (this.chosen ? this.all.indexOf(this.chosen) : 'all') : undefined
  }

  /** Return whether a period reaches into the shown part. */
  overlaps({ from, to }) {
    return !this.chosen || (from < (this.chosen.to ?? Infinity) && (to ?? Infinity) > this.chosen.from)
  }

  /** Return the events of the run that belong to the shown part or to the set-up, and the output of the tests. */
  select(events) {
    const { chosen, page } = this
    const isOwn = ([time]) => time === null || time < this.all[0].from || (time >= chosen.from && time <= (chosen.to ?? Infinity))
    const tests = this.test ? [this.test] : chosen ? [] : this.tests
    const own = tests.flatMap(({ output }) => output).map(([unix, simulated, text, level]) => {
      const time = page.run.originUnix === null ? simulated : unix - page.run.originUnix
      return [time, OWN_SOURCE, text, null, level]
    })
    const selected = chosen ? events.filter(isOwn) : events
    return own.length ? [...selected, ...own].sort(([a], [b]) => (a ?? -1e18) - (b ?? -1e18)) : selected
  }
}
