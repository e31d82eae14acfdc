// Frames around operations: those that prove anomalies, and the one whose details are shown.

const LABEL_LETTERS = 44
const LABEL_HEIGHT = 15
const LABELS_REACH = 150
const ABOVE_ONLY = -1 // beside a bar, a label would cover others
const FRAMES_LABELLED = 8

/** Frame the operations of all anomalies; arrows between those of the selected one show the time between. */
function drawProof(chart, context, colour, labels) {
  const { run, chosen, details } = chart.page
  const others = run.anomalies.flatMap(({ rows }, index) => (index === chosen ? [] : rows)).map(i => frameOf(chart, i))
  const visible = others.filter(frame => frame && !frame.isOutside)
  const frames = (run.anomalies[chosen]?.rows ?? []).map(i => frameOf(chart, i)).filter(Boolean)
  const pinned = typeof details.item === 'number' ? [frameOf(chart, details.item)].filter(frame => frame && !frame.isOutside) : []
  context.lineWidth = 1
  outline(context, colour.wrong, visible)
  context.lineWidth = 2
  outline(context, colour.wrong, frames)
  for (let at = 1; at < frames.length; at++) drawArrow(chart, context, frames[at - 1], frames[at], labels)
  outline(context, colour.ink, pinned)
  for (const frame of frames) drawLabel(chart, context, frame, labels, LABELS_REACH)
  if (!frames.length && visible.length <= FRAMES_LABELLED) for (const frame of visible) drawLabel(chart, context, frame, labels, ABOVE_ONLY)
}

/** Return the position of an operation; one outside the window is at its edge. */
function frameOf(chart, i) {
  const { layout, view, page } = chart
  const { begin, end } = page.operations
  const { group, row } = page.lanes.rows[page.lanes.rowOf[i]]
  const head = layout.groups.find(({ name }) => name === group.name)?.top
  const top = layout.tops.get(row) ?? head
  if (top === undefined) return undefined
  const within = time => Math.max(GUTTER + 1, Math.min(GUTTER + chart.width - 2, chart.x(time)))
  const isOutside = begin[i] > view.max || end[i] < view.min
  return { i, top, hasHead: top === head + HEAD, height: layout.size - 2, left: within(begin[i]), right: within(end[i]), isOutside }
}

function outline(context, colour, frames) {
  context.strokeStyle = colour
  for (const { left, right, top, height } of frames) context.strokeRect(left - 1, top - 1, Math.max(3, right - left + 1), height + 1)
}

function drawArrow({ page }, context, from, to, labels) {
  const { begin, end } = page.operations
  const wait = begin[to.i] - end[from.i]
  if (wait < 0) return // they overlap and have no order
  const [y, endY] = [from.top + from.height / 2, to.top + to.height / 2]
  const bend = Math.max(12, (to.left - from.right) / 2)
  context.beginPath()
  context.moveTo(from.right, y)
  context.bezierCurveTo(from.right + bend, y, to.left - bend, endY, to.left, endY)
  context.stroke()
  if (!page.run.hasTimes) return
  const text = `+${lengthText(wait)}`
  const left = (from.right + to.left) / 2 + 6
  write(page, context, text, left, labels.place(left, (y + endY) / 2 - LABEL_HEIGHT / 2, text.length * LETTER + 8, LABEL_HEIGHT, LABELS_REACH))
}

function write({ colour }, context, text, left, top) {
  if (top === undefined) return
  context.fillStyle = colour.paper
  context.fillRect(left, top, text.length * LETTER + 8, LABEL_HEIGHT)
  context.fillStyle = colour.wrong
  context.fillText(text, left + 4, top + LABEL_HEIGHT / 2)
}

/** Write what an operation did above or beside its bar, unless the bar contains it. */
function drawLabel(chart, context, { i, left, right, top, height, hasHead }, labels, reach) {
  const inside = height >= TEXT_HEIGHT && chart.textWithin(i, right - left - 8)
  if (inside && !inside.endsWith('…')) return
  const text = shortened(chart.page.operations.what(i), LABEL_LETTERS)
  const width = text.length * LETTER + 8
  const isAtEnd = right + width > GUTTER + chart.width
  let x = isAtEnd ? right - width : left - 4
  let y = hasHead ? labels.place(x, top - HEAD, width, LABEL_HEIGHT) : undefined
  if (y === undefined) {
    x = isAtEnd ? left - width - 3 : right + 3
    y = labels.place(x, top + (height - LABEL_HEIGHT) / 2, width, LABEL_HEIGHT, reach)
  }
  write(chart.page, context, text, x, y)
}
