// The details of one item, in a panel that stays until the next click.
//
// An item is the row of an operation, an event as [time, source, text, kind], or a fault.

const LATER = 'outcome unknown: it may take effect at any time after its start, even after its end'

class Details {
  constructor(page) {
    this.page = page
    this.element = document.getElementById('details')
    this.element.querySelector('button').onclick = () => this.show()
  }

  /** Show an item; without one, close the panel. */
  show(item) {
    this.item = item
    this.element.hidden = item === undefined
    this.page.draw()
    this.page.saveLink()
    if (item === undefined) return
    const { title, fields, anomalies } = this.describe(item)
    const make = (tag, properties) => Object.assign(document.createElement(tag), properties)
    this.element.querySelector('h2').textContent = title
    this.element.querySelector('dl').replaceChildren(
      ...fields
        .filter(([, text]) => text !== undefined && text !== '')
        .flatMap(([name, text]) => [make('dt', { textContent: name }), make('dd', { textContent: text })]),
    )
    this.element.querySelector('p').replaceChildren(
      ...anomalies.map(index => make('button', { type: 'button', textContent: this.page.anomalyName(index), onclick: () => this.page.goTo(index) })),
    )
  }

  /** Return the title, the lines of the tooltip, all fields as [name, text], and the anomalies of an item. */
  describe(item) {
    if (typeof item === 'number') return this.operation(item)
    return Array.isArray(item) ? this.event(item) : this.fault(item)
  }

  operation(i) {
    const { operations, run } = this.page
    const { node, key, error, begin, end, lasted, outcome } = operations
    const value = name => run.full?.[name]?.[i] ?? (operations[name].has(i) ? operations[name].text(i) : undefined)
    const time = us => this.page.timeText(us, 1)
    const length = run.hasTimes && lasted[i] >= 0 ? lengthText(lasted[i]) : ''
    const who = `process ${operations.process[i]}${node.has(i) ? ` on ${node.text(i)}` : ''}`
    return {
      title: operations.what(i),
      summary: [run.hasTimes ? `${who} at ${this.page.timeText(begin[i], 100)}` : who, operations.ending(i) + (length && ` after ${length}`)],
      fields: [
        ['function', operations.f.text(i)],
        ['key', value('key')],
        ['argument', value('argument')],
        ['result', value('result') ?? (outcome[i] === 0 && !operations.argument.has(i) ? 'null' : undefined)],
        ['node', value('node')],
        ['client', run.clients ? String(operations.client(i)) : undefined],
        ['process', String(operations.process[i])],
        ['start', time(begin[i])],
        ['end', lasted[i] < 0 ? 'it never completed' : time(end[i])],
        ['duration', length],
        ['outcome', outcome[i] === 2 ? LATER : ENDINGS[outcome[i]]],
        ['error', error.has(i) ? error.text(i) : undefined],
      ],
      anomalies: this.anomalies(({ rows }) => rows.includes(i)),
    }
  }

  event([time, source, text, kind, , earliest, latest]) {
    const times = latest === undefined ? [time] : [earliest, latest]
    const at = time === null ? 'unknown' : times.map(us => this.page.timeText(us, 1)).join(' to ')
    return {
      title: kind ?? shortened(text.split('\n')[0], 200),
      summary: [source, at],
      fields: [['source', source], ['time', at], ['text', text]],
      anomalies: this.anomalies(({ records }) => records.some(record => record[0] === time && record[1] === source)),
    }
  }

  fault(fault) {
    const { name, nodes, from, to } = fault
    const { operations, whole } = this.page
    const [begin, end] = [this.page.timeText(from, 1), to === null ? 'not healed in this run' : this.page.timeText(to, 1)]
    return {
      title: name,
      summary: [nodes.join(' '), `${begin} to ${end}`],
      fields: [['nodes', nodes.join(' ')], ['start', begin], ['end', end], ['duration', to === null ? '' : lengthText(to - from)]],
      anomalies: this.anomalies(anomaly => {
        const { min, max } = timeRange(anomaly, operations)
        return min <= (to ?? whole.max) && max >= from
      }),
    }
  }

  /** Return the indexes of the anomalies that fulfil a condition. */
  anomalies(fits) {
    return this.page.run.anomalies.flatMap((anomaly, index) => (fits(anomaly) ? [index] : []))
  }
}
