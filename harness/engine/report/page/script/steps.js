// The steps of a test. Choosing one shows its time in the charts and lists, and says what happened meanwhile.

function make(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties)
  element.append(...children)
  return element
}

class Steps {
  constructor(page) {
    this.page = page
    this.all = [...document.querySelectorAll('#steps li')].map(element => {
      const { from, to, position, file, number, label } = element.dataset
      const place = file ? `${file}:${number}` : ''
      return { element, from: +from, to: +to, position: position && +position, file, number: +number, place, label, hasFailed: element.matches('.failed') }
    })
    this.shown = this.all
    for (const step of this.all) {
      step.element.onclick = () => this.pick(step)
      step.element.onkeydown = event => this.press(event, step)
    }
  }

  /** Show only the steps of one of the tests that share a cluster, after those that set it up; without a part, all. */
  limitTo(part, firstStep) {
    const isOwn = ({ position }) => position >= part.firstStep && position < part.endStep
    const isShown = (step, index) => !part || !index || step.position < firstStep || isOwn(step) || (step.position === undefined && part.to === null)
    this.shown = this.all.filter(isShown)
    for (const [index, step] of this.all.entries()) step.element.hidden = !isShown(step, index)

    const taken = this.all.filter(step => step.position !== undefined && (!part || isOwn(step)))
    const { whole } = this.page
    const [min, max] = part ? [part.from, part.to ?? taken.at(-1)?.to ?? whole.max] : [taken[0]?.from ?? whole.min, taken.at(-1)?.to ?? whole.max]
    this.period = { min, max: Math.max(min, max) }
  }

  get firstShown() {
    return this.shown.findLast(step => step.element.matches('[data-first]'))
  }

  /** Choose a step for the reader. On a narrow screen, what it shows is below the list. */
  pick(step) {
    this.choose(step)
    const stage = document.getElementById('stage')
    if (stage.offsetLeft === document.getElementById('steps').offsetLeft) stage.scrollIntoView()
  }

  choose(step) {
    const room = Math.max(10000, (step.to - step.from) * 0.3)
    this.page.show({ min: step.from - room, max: step.to + room }, step)
    const list = document.getElementById('steps')
    const top = step.element.offsetTop
    if (top < list.scrollTop || top + step.element.offsetHeight > list.scrollTop + list.clientHeight) list.scrollTop = top - list.clientHeight / 2
  }

  press(event, step) {
    const move = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key]
    const next = this.shown[this.shown.indexOf(step) + move]
    if (!next) return
    event.preventDefault()
    next.element.focus({ preventScroll: true })
    this.choose(next)
  }

  mark(step) {
    this.chosen?.element.removeAttribute('aria-current')
    this.chosen = step
    step?.element.setAttribute('aria-current', 'step')
  }

  /** Say what happened in the window. operations: their rows. */
  describe(operations) {
    const { chosen, page } = this
    const { min, max } = page.window
    const period = `${page.timeText(min, 1000)} to ${page.timeText(max, 1000)}`
    const title = chosen ? make('code', {}, chosen.label) : 'In this window'
    const result = chosen?.element.querySelector('code') && chosen.element.querySelector('span').textContent
    const facts = [this.describeFaults(), this.describeDaemons(), this.describeOperations(operations)].filter(Boolean)
    document.getElementById('meanwhile').replaceChildren(
      make('h2', {}, title, ' ', make('small', {}, [chosen?.place, period].filter(Boolean).join(DOT))),
      ...(result ? [make('p', { className: chosen.hasFailed ? 'is-error' : '' }, result)] : []),
      ...facts.map(([name, text]) => make('p', {}, make('small', {}, `${name}: `), text)),
      ...[...(chosen?.element.querySelectorAll('pre') ?? [])].map(output => output.cloneNode(true)),
    )
    this.showSource()
  }

  /** Return whether a period reaches into the window. One that begins as the window ends belongs to the next step. */
  overlaps({ from, to }) {
    const { min, max } = this.page.window
    // In the simulator, a failure and the healing that it causes may have the same time.
    const isHealedNext = to === max && this.chosen?.hasFailed && this.all[this.all.indexOf(this.chosen) + 1]?.position !== undefined
    return (from < max || from <= min) && ((to ?? Infinity) > min || isHealedNext)
  }

  describeFaults() {
    const faults = this.page.run.faults.filter(fault => this.overlaps(fault))
    return ['Active faults', faults.slice(0, 12).map(({ text }) => text).join('; ') + (faults.length > 12 ? '; …' : '') || 'none']
  }

  describeDaemons() {
    const texts = this.page.run.daemons.flatMap(({ node, name, downtimes }) => {
      const downtime = downtimes.findLast(period => this.overlaps(period))
      return downtime ? [`${name} on ${node} (${downtime.state})`] : []
    })
    return texts.length && ['Not running', texts.join(', ')]
  }

  describeOperations(rows) {
    const { outcome, count } = this.page.operations
    const counts = ENDINGS.map((ending, index) => [ending, rows.filter(i => outcome[i] === index).length]).filter(([, number]) => number)
    return count && ['Operations', counts.map(([ending, number]) => `${number.toLocaleString('en')} ${ending}`).join(', ') || 'none']
  }

  /** Show the function that has the chosen step, or else the test itself. */
  showSource() {
    const { sources = [], place } = this.page.parts.test ?? {}
    const has = ([file, first, text]) => file === this.chosen?.file && this.chosen.number >= first && this.chosen.number < first + text.split('\n').length
    const source = sources.find(has) ?? sources[0]
    const element = document.getElementById('source')
    element.hidden = !source
    if (!source) return
    const [file, first, text] = source
    const lines = text.split('\n').map((line, index) => {
      const span = make('span', {}, line || ' ')
      span.dataset.number = first + index
      span.classList.toggle('failed', place?.[0] === file && place[1] === first + index)
      span.classList.toggle('chosen', has(source) && this.chosen.number === first + index)
      return span
    })
    const block = make('pre', {}, ...lines)
    element.replaceChildren(make('h2', {}, 'Source ', make('small', {}, file)), block)
    block.scrollTop = (block.querySelector('.chosen')?.offsetTop ?? 0) - block.clientHeight / 2
  }
}
