'use strict'
// The table of the store, reloaded periodically.

const COLUMNS = ['verdict', 'system', 'workload', 'test', 'options', 'faults', 'bug', 'found', 'cluster', 'seed', 'began']
const FILTERED = new Set(['verdict', 'system', 'workload', 'faults', 'bug', 'cluster'])
const AT_ONCE = 300
const EVERY_MS = 2000

const $ = id => document.getElementById(id)
const state = { rows: [], sort: 'began', falls: true, chosen: new Set(), shown: AT_ONCE, tag: null }

function began(text) {
  const [, year, month, day, hour, minute, second] = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)/.exec(text) ?? []
  return year ? new Date(Date.UTC(year, month - 1, day, hour, minute, second)).toLocaleString() : text
}

const textOf = (row, column) => {
  if (column === 'found') return row.matches === 'unknown' ? 'unknown whether this happened' : row.found.join(', ')
  if (column === 'began') return began(row.began)
  return (column === 'verdict' && row.counts) || row[column]
}

/** Return the rows in their order; those that only may match the search are last. */
function sorted() {
  const key = row => (state.sort === 'found' ? row.found.join() : row[state.sort])
  const order = new Intl.Collator('en', { numeric: true }).compare
  const isUnknown = row => row.matches === 'unknown'
  return state.rows.toSorted((a, b) => isUnknown(a) - isUnknown(b) || order(key(a), key(b)) * (state.falls ? -1 : 1))
}

function make(name, properties, ...children) {
  const element = Object.assign(document.createElement(name), properties)
  element.append(...children)
  return element
}

const idOf = row => `${row.family}/${row.name}`
const addressOf = row => `/${row.kind === 'run' ? 'runs' : 'campaigns'}/${encodeURIComponent(row.family)}/${encodeURIComponent(row.name)}`

function cell(row, column) {
  const text = textOf(row, column)
  if (column === 'began') return make('td', {}, make('a', { href: addressOf(row), textContent: text }))
  if (column === 'test' && text) {
    const words = text.replace(/^.*?::/, '').split(/(?<=_)/)
    return make('td', { className: column, title: text }, ...words.flatMap(word => [word, make('wbr', {})]))
  }
  if (!FILTERED.has(column) || !text) return make('td', { className: column, textContent: text })
  const filter = make('button', { type: 'button', textContent: text, title: `only ${row[column]}` })
  filter.onclick = () => {
    const word = `${column}:${row[column].split(/[\s,]/)[0].toLowerCase()}`
    if (!$('search').value.includes(word)) search(`${$('search').value} ${word}`.trim())
  }
  return make('td', { className: column === 'verdict' ? row.verdict : column }, filter)
}

function line(row) {
  const box = make('input', { type: 'checkbox', checked: state.chosen.has(idOf(row)), ariaLabel: `choose ${idOf(row)} for comparison` })
  box.onchange = () => {
    if (box.checked) state.chosen.add(idOf(row))
    else state.chosen.delete(idOf(row))
    $('compare').disabled = state.chosen.size !== 2
  }
  const files = row.kind === 'run' ? [make('a', { href: `${addressOf(row)}.zip`, textContent: 'zip', title: 'everything that this run left' })] : []
  return make('tr', { id: idOf(row) }, make('td', {}, ...(row.kind === 'run' ? [box] : [])), ...COLUMNS.map(column => cell(row, column)), make('td', {}, ...files))
}

function draw() {
  const rows = sorted()
  const focused = document.activeElement.closest('#rows tr')
  const controls = row => [...(row?.querySelectorAll('input, button, a') ?? [])]
  const position = controls(focused).indexOf(document.activeElement)
  $('rows').replaceChildren(...rows.slice(0, state.shown).map(line))
  if (focused) controls($(focused.id))[position]?.focus()
  $('more').hidden = rows.length <= state.shown
  const unknown = rows.filter(row => row.matches === 'unknown').length
  $('count').textContent = `${(rows.length - unknown).toLocaleString()} found${unknown ? `, ${unknown.toLocaleString()} unknown` : ''}`
  $('unknown').hidden = !unknown
  for (const head of document.querySelectorAll('th[data-column]'))
    head.ariaSort = head.dataset.column === state.sort ? (state.falls ? 'descending' : 'ascending') : 'none'
}

async function ask() {
  clearTimeout(state.timer)
  const search = $('search').value
  try {
    const response = await fetch(`/runs.json?${new URLSearchParams({ search })}`, { headers: state.tag ? { 'If-None-Match': state.tag } : {} })
    if (search !== $('search').value) return // a later request is under way
    if (response.status === 200) {
      state.tag = response.headers.get('ETag')
      state.rows = await response.json()
      draw()
    }
  } catch {
    $('count').textContent = 'the server does not answer'
  }
  clearTimeout(state.timer)
  state.timer = setTimeout(ask, EVERY_MS)
}

function search(text) {
  $('search').value = text
  history.replaceState(null, '', `#${new URLSearchParams({ search: text })}`)
  ask()
}

const heads = COLUMNS.map(column => {
  const button = make('button', { type: 'button', textContent: column })
  button.onclick = () => {
    Object.assign(state, { falls: state.sort === column ? !state.falls : column === 'began', sort: column })
    draw()
  }
  const head = make('th', { scope: 'col' }, button)
  head.dataset.column = column
  return head
})
document.querySelector('thead tr').append(...heads, make('th', {}))
$('search').value = new URLSearchParams(location.hash.slice(1)).get('search') ?? ''
$('search').oninput = () => search($('search').value)
document.onkeydown = event => {
  if (event.key !== '/' || event.target === $('search')) return
  event.preventDefault()
  $('search').focus()
}
$('more').onclick = () => {
  state.shown += AT_ONCE
  draw()
}
$('compare').onclick = () => (location.href = `/compare?${new URLSearchParams([...state.chosen].map(id => ['run', id]))}`)
ask()
