// The browser of the console's test, and what its checks do with it.
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import axe from 'axe-core'
import { browser } from './chromium.mjs'

export const { CONSOLE: site = '', SHOTS } = process.env
export const desktop = { width: 1280, height: 760 }
export const phone = { width: 375, height: 700 }
export const page = await browser.newPage({ viewport: desktop, permissions: ['clipboard-read', 'clipboard-write'] })
page.setDefaultTimeout(120_000)
const devTools = await page.context().newCDPSession(page)

/** @type {string[]} scripts that ran or failed */
export const incidents = []
page.on('dialog', (dialog) => {
  incidents.push(`${dialog.type()} ${dialog.message()}`)
  void dialog.accept()
})
page.on('pageerror', (e) => incidents.push(e.message))
page.on('console', (message) => /Content.Security.Policy/i.test(message.text()) && incidents.push(message.text()))

/** @type {string[]} what axe-core has found, and pages that are too wide */
export const violations = []

/** @param {string} title */
async function runAxe(title) {
  const found = await page.evaluate(async () => {
    const results = await axe.run({ preload: false, resultTypes: ['violations'] })
    return results.violations.filter(({ impact }) => impact === 'serious' || impact === 'critical').map(({ id, nodes }) => `${id} at ${nodes[0]?.target}`)
  })
  if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) found.push('scrolls sideways')
  violations.push(...found.map((what) => `${title}: ${what}`))
}

/**
 * Checks the page with axe-core. With SHOTS it also does so at a phone's width and in dark
 * colours, and saves screenshots.
 * @param {string} title
 */
export async function inspect(title) {
  await devTools.send('Runtime.evaluate', { expression: axe.source })
  await runAxe(title)
  if (!SHOTS) return
  await page.screenshot({ path: `${SHOTS}/${title}.png`, fullPage: true })
  await page.setViewportSize(phone)
  await page.screenshot({ path: `${SHOTS}/${title}-phone.png`, fullPage: true })
  await page.emulateMedia({ colorScheme: 'dark' })
  await runAxe(`${title}, on a dark phone`)
  await page.emulateMedia({ colorScheme: 'light' })
  await page.setViewportSize(desktop)
}

/**
 * Like inspect, but only with SHOTS, which keeps the default run short.
 * @param {string} title
 */
export const inspectVariant = async (title) => SHOTS && inspect(title)

/**
 * Waits for the page that an action leads to.
 * @param {Promise<unknown>} action
 */
export const leadsOn = (action) => Promise.all([page.waitForEvent('load'), action])

/**
 * @param {string} text of a link or button
 * @param {import('playwright-core').Locator} [within]
 */
export const control = (text, within = page.locator('body')) => within.locator('a, button').getByText(text, { exact: true }).first()

/**
 * Presses Enter on a link or button, which must therefore take the focus, and waits for the next page.
 * @param {string} text
 * @param {import('playwright-core').Locator} [within]
 */
export const go = (text, within) => leadsOn(control(text, within).press('Enter'))

/** @param {string} text */
export const row = (text) => page.locator('tbody tr').filter({ hasText: text }).first()
export const names = () => page.locator('tbody th').allTextContents()

/** @param {RegExp} pattern */
export const shows = async (pattern) => assert.match(await page.innerText('main'), pattern)

/**
 * Opens the dialog for something new, and types its name.
 * @param {string} kind
 * @param {string} name
 */
export async function startNew(kind, name) {
  await control(`New ${kind}`).press('Enter')
  await page.keyboard.insertText(name)
}

/**
 * @param {string} key
 * @param {string} secret
 */
export async function signIn(key, secret) {
  await page.fill('#key', key)
  await page.fill('#secret', secret)
  await go('Sign in')
}

/**
 * @param {import('playwright-core').Locator} [within]
 * @returns {Promise<Buffer>}
 */
export async function download(within) {
  const [file] = await Promise.all([page.waitForEvent('download'), control('Download', within).click()])
  return readFile(await file.path())
}

/**
 * Drops files and folders of this machine on the page, as a file manager does.
 * @param {string[]} files
 */
export async function drop(files) {
  for (const type of /** @type {const} */ (['dragEnter', 'dragOver', 'drop'])) {
    await devTools.send('Input.dispatchDragEvent', { type, x: 600, y: 400, data: { items: [], files, dragOperationsMask: 1 } })
  }
}

/**
 * @param {Buffer} zip whose members do not contain ZIP signatures
 * @returns {string[]} the names in its directory
 */
export function zipNames(zip) {
  const all = []
  for (let at = zip.indexOf('PK\x01\x02'); zip.readUInt32LE(at) === 0x02014b50; ) {
    const end = at + 46 + zip.readUInt16LE(at + 28)
    all.push(zip.toString('utf8', at + 46, end))
    at = end + zip.readUInt16LE(at + 30)
  }
  return all
}
