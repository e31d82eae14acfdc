// Keeps the replay command right after the run was moved, as when it is downloaded from CI.

/** Name the directory that the page was opened from, if that is the directory of its run. */
function correctReplayCommand() {
  const command = document.getElementById('replay')
  if (!command?.textContent.includes(' --replay ') || window.location.protocol !== 'file:') return

  const parts = window.location.pathname.split('/').slice(0, -1)
  if (parts.at(-1) !== command.textContent.replace(/'$/, '').split('/').at(-1)) return

  let directory
  try {
    directory = decodeURIComponent(parts.join('/'))
  } catch {
    return // the path is not UTF-8
  }
  const word = /^[\w./-]+$/.test(directory) ? directory : `'${directory.replaceAll("'", "'\\''")}'`
  command.textContent = `splitbrain run --replay ${word}`
}

correctReplayCommand()
