// Runs the test's commands. Each line of input is a JSON list: a name and arguments. Each result
// is a JSON string on file descriptor 3.
import { writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { chromium } from 'playwright-core'
import { settings, startProvider, users } from './provider.mjs'

const [executablePath, site = ''] = process.argv.slice(2)
const browser = await chromium.launch({
  executablePath,
  chromiumSandbox: process.getuid?.() !== 0, // it does not work for root
  args: ['--disable-quic', '--disable-sync', '--disable-background-networking', '--disable-component-update',
    '--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
})
const page = await browser.newPage({ baseURL: site, ignoreHTTPSErrors: true }) // the test's own certificate
page.setDefaultTimeout(120_000)

/** Returns the text of the console's next page. */
async function text() {
  await page.locator('form[action="/sign-out"], form[action="/sign-in"]').first().waitFor({ state: 'attached' })
  await page.waitForLoadState()
  return page.locator('body').innerText()
}

/** @param {string} label */
async function press(label) {
  await Promise.all([page.waitForEvent('load'), page.locator('a, button').getByText(label, { exact: true }).click()])
}

async function newVisitor() {
  await page.context().clearCookies()
  await page.goto('/')
}

/** @param {string} user */
async function signInAtProvider(user) {
  await page.fill('[name=login]', user)
  await page.fill('[name=password]', 'any')
  await press('Sign-in')
  await press('Continue')
}

/** @type {Record<string, (...args: string[]) => unknown>} */
const commands = {
  provider: startProvider,
  groups: (user, ...groups) => void users.set(user, groups),
  remove: (user) => void users.delete(user),
  /** Returns the number of refreshes before the fault. */
  fault(name) {
    settings.fault = name
    return String(settings.refreshes)
  },
  refreshes: () => String(settings.refreshes),
  open: (path) => page.goto(path).then(text),
  screenshot: async (path) => void (await page.screenshot({ path })),
  async oidc(user) {
    await newVisitor()
    await press('Sign in with single sign-on')
    if (!page.url().startsWith(site)) await signInAtProvider(user)
    return text()
  },
  async authorize(address, user) {
    await page.context().clearCookies()
    await page.goto(address)
    await signInAtProvider(user)
    return `${page.url()}\n${await text()}`
  },
  async ldap(user, password) {
    await newVisitor()
    await page.fill('#username', user)
    await page.fill('#password', password)
    await page.locator('#password').evaluate((input) => input.removeAttribute('required'))
    await press('Sign in with password')
    return text()
  },
  async key(id, secret) {
    await newVisitor()
    await page.getByText('Use an access key').click()
    await page.fill('#key', id)
    await page.fill('#secret', secret)
    await press('Sign in')
    return text()
  },
  async createKey() {
    await page.goto('/keys')
    await press('Create access key')
    return `${await page.textContent('#access-key')} ${await page.textContent('#secret-key')}`
  },
  async share(query) {
    await page.goto(`/share?${query}`)
    await Promise.all([page.waitForEvent('load'), page.locator('main form button').click()])
    return (await text()).match(/http\S+X-Amz-Signature=[0-9a-f]{64}/)?.[0]
  },
}

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...args] = JSON.parse(line)
  writeSync(3, JSON.stringify((await commands[name](...args)) ?? '') + '\n')
}
await browser.close()
process.exit()
