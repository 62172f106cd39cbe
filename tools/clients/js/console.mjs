// Uses Ashlar's console in Chromium: as the root key, then as a user who may only read.
// The bucket "large" must hold KEYS objects named many/000000 and so on.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import * as s3 from '@aws-sdk/client-s3'
import { chromium } from 'playwright-core'
import { accessKeyId, bucket as Bucket, check, endpoint, MiB, region, secretAccessKey } from './harness.mjs'

const { CONSOLE: site = '', KEYS, SHOTS } = process.env
const client = new s3.S3Client({ endpoint, region, forcePathStyle: true })
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  chromiumSandbox: process.getuid?.() !== 0, // it does not work for root
  args: ['--disable-quic', '--disable-sync', '--disable-background-networking', '--disable-component-update'],
})
const page = await browser.newPage({ viewport: { width: 1200, height: 640 } })
page.setDefaultTimeout(120_000)

/** @type {string[]} */
const incidents = []
page.on('dialog', (dialog) => {
  incidents.push(`${dialog.type()} ${dialog.message()}`)
  void dialog.accept()
})
page.on('pageerror', (e) => incidents.push(e.message))
page.on('console', (message) => /Content.Security.Policy/i.test(message.text()) && incidents.push(message.text()))

const folder = '<b>a &amp; b<i>/'
const name = `<img src=x onerror=alert(1)> 'ü' +#?.html`
const markup = '<script>alert(document.domain)</script>'

/** @param {string} title */
async function shot(title) {
  if (SHOTS) await page.screenshot({ path: `${SHOTS}/${title}.png` })
}

/**
 * Clicks a link or button and waits for the next page.
 * @param {string} text
 * @param {import('playwright-core').Locator} [within]
 */
async function go(text, within = page.locator('body')) {
  await Promise.all([page.waitForEvent('load'), within.locator('a, button').getByText(text, { exact: true }).click()])
}

/** @param {string} text */
const row = (text) => page.locator('tbody tr').filter({ hasText: text }).first()
const names = () => page.locator('tbody th').allTextContents()
const openFolder = () => page.goto(`${site}/files?${new URLSearchParams({ bucket: Bucket, prefix: folder })}`)
const picker = page.locator('[type=file]:enabled')
const small = { name, mimeType: 'text/html', buffer: Buffer.from(markup) }

/**
 * @param {string} key
 * @param {string} secret
 */
async function signIn(key, secret) {
  await page.goto(`${site}/sign-in`)
  await page.fill('#key', key)
  await page.fill('#secret', secret)
  await go('Sign in')
}

/**
 * @param {string} text of the row
 * @returns {Promise<Buffer>}
 */
async function download(text) {
  const [file] = await Promise.all([page.waitForEvent('download'), row(text).getByText('Download').click()])
  return readFile(await file.path())
}

await check('creates a bucket and opens a new folder', async () => {
  await signIn(accessKeyId, secretAccessKey)
  await go('Files')
  await page.fill('[name=name]', Bucket)
  await page.check('[name=versioning]')
  await shot('buckets')
  await go('Create bucket')
  await page.fill('[name=prefix]', folder)
  await go('Find')
  assert.equal(await page.textContent('h1'), `${Bucket}/${folder}`)
})

const large = randomBytes(17 * MiB)

await check('uploads a page and a file in parts, with progress, although one part fails', async () => {
  let attempts = 0
  await page.route(/part=2/, async (route) => {
    if (attempts++ > 0) return route.continue()
    const done = await page.locator('progress').evaluate((bar) => /** @type {HTMLProgressElement} */ (bar).position)
    if (!(done > 0.9 && done < 1)) incidents.push(`the progress after one part is ${done}`)
    await shot('upload')
    return route.abort()
  })
  await Promise.all([page.waitForEvent('load'), picker.setInputFiles(small)])
  await writeFile('large.bin', large)
  await Promise.all([page.waitForEvent('load'), picker.setInputFiles('large.bin')])
  await page.unrouteAll()
  assert.deepEqual([await names(), attempts], [[name, 'large.bin'], 2])
  const stored = await client.send(new s3.GetObjectCommand({ Bucket, Key: folder + name }))
  assert.deepEqual([stored.ContentType, await stored.Body?.transformToString()], ['text/html', markup])
})

await check('overwrites only when told to', async () => {
  await picker.setInputFiles(small)
  await page.getByText('An object with this name exists').waitFor()
  await page.check('[name=replace]')
  await Promise.all([page.waitForEvent('load'), picker.setInputFiles(small)])
})

await check('downloads both as files', async () => {
  assert.equal(String(await download(name)), markup)
  assert.ok(large.equals(await download('large.bin')))
})

await check('shares by a URL that needs no session', async () => {
  await go('Share', row(name))
  await go('Create URL')
  await shot('share')
  const url = (await page.textContent('#url')) ?? ''
  assert.equal(new URL(url).origin, endpoint)
  assert.equal(await (await fetch(url)).text(), markup)
})

await check('restores a deleted object', async () => {
  await client.send(new s3.DeleteObjectCommand({ Bucket, Key: folder + name }))
  await openFolder()
  assert.deepEqual(await names(), ['large.bin'])
  await go('Show versions and deleted objects')
  await shot('versions')
  await go('Restore')
  assert.equal(String(await download('current')), markup)
})

await check(`pages through and searches a folder of ${KEYS} keys`, async () => {
  await page.goto(`${site}/files?bucket=large`)
  await go('many/')
  await shot('large-folder')
  await go('Next page')
  const second = await names()
  assert.deepEqual([second.length, second[0]], [200, '000200'])
  const last = String(Number(KEYS) - 1).padStart(6, '0')
  await page.fill('[name=prefix]', last)
  await go('Find')
  assert.deepEqual(await names(), [last])
})

await check('sets a quota and shows traffic', async () => {
  await go('Buckets')
  await row(Bucket).getByText('Change').click()
  await row(Bucket).locator('[name=amount]').fill('1')
  await shot('quota')
  await go('Set quota', row(Bucket))
  assert.match((await row(Bucket).textContent()) ?? '', /1 % of 1(\.0+)? GiB/)
  await go('Traffic')
  await shot('traffic')
  assert.match((await row('UploadPart').locator('[data-is=Received]').textContent()) ?? '', /^17(\.0+)? MiB/)
})

await check('a new user who may only read is denied an upload and the cluster', async () => {
  await go('Manage users')
  await page.fill('[name=name]', 'ann')
  await go('Create user')
  await page.selectOption('select[name=policy]', { label: 'AmazonS3ReadOnlyAccess' })
  await go('Attach')
  await go('Create access key')
  const [key, secret] = [await page.innerText('#access-key'), await page.innerText('#secret-key')]
  await go('Back to the user')
  await shot('user')
  await go('Sign out')
  await signIn(key, secret)
  await go(Bucket)
  await go(folder)
  assert.equal(String(await download(name)), markup)
  await picker.setInputFiles({ ...small, name: 'denied.txt' })
  await page.getByText(/Not uploaded.*AccessDenied/).waitFor()
  await shot('denied')
  assert.equal((await page.goto(`${site}/racks`))?.status(), 403)
})

await check('an upload after the end of the session fails', async () => {
  await openFolder()
  await page.context().clearCookies()
  await picker.setInputFiles({ ...small, name: 'late.txt' })
  await page.getByText('Your session has ended').waitFor()
})

await check('no name or content ran as a script', async () => assert.deepEqual(incidents, []))

await browser.close()
console.log('finished')
