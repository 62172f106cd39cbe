// Uploads the selected files and shows their progress. The other side is upload.go.

const partBytesMin = 16 * 2 ** 20
const partsMax = 10_000
const attemptsMax = 4

const form = /** @type {HTMLFormElement} */ (document.getElementById('upload'))
const picker = /** @type {HTMLInputElement} */ (form.querySelector('[type=file]'))
const replace = /** @type {HTMLInputElement} */ (form.querySelector('[name=replace]'))
const list = /** @type {HTMLElement} */ (document.getElementById('uploads'))

/** An error after which the same request may succeed. */
class Temporary extends Error {}

/**
 * Sends one step of an upload.
 * @param {URL} object
 * @param {Record<string, string>} params
 * @param {Blob | string} [body]
 * @param {(bytes: number) => void} [progress]
 * @returns {Promise<{UploadID: string, ETag: string}>}
 */
function send(object, params, body, progress) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest() // fetch does not report the progress of an upload
    request.open('POST', `${object}&${new URLSearchParams(params)}`)
    request.responseType = 'json'
    request.upload.onprogress = (event) => progress?.(event.loaded)
    request.onerror = () => reject(new Temporary('The connection failed.'))
    request.onload = () => {
      const { status, response } = request
      if (status === 200 && response) resolve(response)
      else if (status === 200) reject(new Error('Your session has ended. Sign in again.'))
      else reject(new (status >= 500 ? Temporary : Error)(response?.Error ?? `HTTP status ${status}`))
    }
    request.send(body)
  })
}

/**
 * @template T
 * @param {() => Promise<T>} step
 * @returns {Promise<T>}
 */
async function retry(step) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await step()
    } catch (e) {
      if (!(e instanceof Temporary) || attempt === attemptsMax) throw e
      await new Promise((resolve) => setTimeout(resolve, 1000 * 2 ** attempt))
    }
  }
}

/**
 * @param {Blob} blob
 * @returns {Promise<string>} its SHA-256 in base64
 */
async function checksum(blob) {
  const sum = await crypto.subtle.digest('SHA-256', await blob.arrayBuffer())
  return btoa(String.fromCharCode(...new Uint8Array(sum)))
}

/**
 * @param {File} file
 * @param {boolean} overwrite
 * @param {(bytes: number) => void} progress
 * @returns {Promise<void>}
 */
async function upload(file, overwrite, progress) {
  if (!isSecureContext) throw new Error('Uploads need HTTPS or a loopback address.')
  const object = new URL(form.action)
  object.searchParams.set('key', (object.searchParams.get('key') ?? '') + file.name)
  if (overwrite) object.searchParams.set('replace', '')
  if (file.size <= partBytesMin) {
    await send(object, { step: 'put', sha256: await checksum(file) }, file, progress)
    return
  }
  const { UploadID: upload } = await send(object, { step: 'begin' }, new Blob([], { type: file.type }))
  const abandon = () => navigator.sendBeacon(`${object}&${new URLSearchParams({ step: 'abort', upload })}`)
  addEventListener('pagehide', abandon)
  try {
    const partBytes = Math.max(partBytesMin, Math.ceil(file.size / partsMax))
    /** @type {{PartNumber: number, ETag: string, ChecksumSHA256: string}[]} */
    const parts = []
    for (let at = 0; at < file.size; at += partBytes) {
      const blob = file.slice(at, at + partBytes)
      const params = { step: 'part', upload, part: String(parts.length + 1), sha256: await checksum(blob) }
      const { ETag } = await retry(() => send(object, params, blob, (bytes) => progress(at + bytes)))
      parts.push({ PartNumber: parts.length + 1, ETag, ChecksumSHA256: params.sha256 })
    }
    await retry(() => send(object, { step: 'complete', upload }, JSON.stringify(parts)))
  } catch (e) {
    abandon()
    throw e
  } finally {
    removeEventListener('pagehide', abandon)
  }
}

/**
 * Adds a file to the list.
 * @param {File} file
 */
function addRow(file) {
  const name = Object.assign(document.createElement('span'), { className: 'key', textContent: file.name })
  const bar = Object.assign(document.createElement('progress'), { max: file.size || 1, value: 0 })
  const state = Object.assign(document.createElement('span'), { textContent: 'waiting' })
  list.appendChild(document.createElement('li')).append(name, bar, state)
  return { file, bar, state }
}

/** @param {Event} event */
const confirmLeaving = (event) => event.preventDefault()

picker.addEventListener('change', async () => {
  list.replaceChildren()
  const rows = [...(picker.files ?? [])].map(addRow)
  const overwrite = replace.checked
  let failed = false
  picker.disabled = true
  addEventListener('beforeunload', confirmLeaving)
  for (const { file, bar, state } of rows) {
    try {
      await upload(file, overwrite, (bytes) => {
        bar.value = bytes
        state.textContent = `${Math.floor(100 * bar.position)} %`
      })
      bar.value = bar.max
      state.textContent = 'uploaded'
    } catch (e) {
      failed = true
      bar.value = 0
      state.className = 'problem'
      state.textContent = `Not uploaded: ${e instanceof Error ? e.message : e}`
    }
  }
  removeEventListener('beforeunload', confirmLeaving)
  picker.value = ''
  picker.disabled = false
  if (!failed) location.reload()
})
picker.disabled = false
