// Starts the page, and reloads its data while the run is in progress.

/** Reload the data periodically while the run is in progress. */
async function reload() {
  const began = performance.now()
  const text = await (await fetch(location.pathname)).text()
  const fresh = new DOMParser().parseFromString(text, 'text/html')
  const data = fresh.getElementById('data')
  if (!data || !window.page) return location.reload() // the page had no data before
  if (page.timeline && !fresh.documentElement.dataset.running) return location.reload() // the steps are known only now
  document.documentElement.className = `${fresh.documentElement.className} ready`
  document.title = fresh.title
  for (const part of document.querySelectorAll('[data-part]')) {
    const next = fresh.querySelector(`[data-part="${part.dataset.part}"]`)
    if (part.innerHTML !== next.innerHTML) part.replaceWith(next)
  }
  page.take(await unpack(data.textContent))
  page.filter(document.getElementById('filter').value)
  // Limit the load of long runs to a fifth of the time.
  if (fresh.documentElement.dataset.running) setTimeout(reload, Math.max(1000, 4 * (performance.now() - began)))
}

const packed = document.getElementById('data')
if (packed)
  unpack(packed.textContent).then(run => {
    document.documentElement.classList.add('ready')
    window.page = new Page(run)
    requestAnimationFrame(() => setTimeout(() => performance.mark('ready')))
  })
if (document.documentElement.dataset.running) setTimeout(reload, 1000)
