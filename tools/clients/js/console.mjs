// Uses Ashlar's console in Chromium: as the root key, then as a user who may do little.
// The bucket "large" must hold KEYS objects named many/000000 and so on.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import * as s3 from '@aws-sdk/client-s3'
import { browser } from './chromium.mjs'
import { checkAdministration } from './console-admin.mjs'
import {
  control, desktop, download, drop, go, incidents, inspect, inspectVariant, leadsOn, names, page, phone, row, shows, signIn, site, startNew, violations, zipNames,
} from './console-page.mjs'
import { accessKeyId, bucket as Bucket, check, endpoint, MiB, region, secretAccessKey } from './harness.mjs'

const keys = Number(process.env.KEYS)
const client = new s3.S3Client({ endpoint, region, forcePathStyle: true })

const folder = '<b>a &amp; b<i>/'
const name = `<img src=x onerror=alert(1)> 'ü' +#?.html`
const markup = '<script>alert(document.domain)</script>'
const small = { name, mimeType: 'text/html', buffer: Buffer.from(markup) }
const large = randomBytes(17 * MiB)

const openFolder = () => page.goto(`${site}/files?${new URLSearchParams({ bucket: Bucket, prefix: folder })}`)
const picker = page.locator('[type=file][multiple]:enabled')
const stored = async () => (await client.send(new s3.ListObjectsV2Command({ Bucket, Prefix: folder }))).Contents?.map(({ Key }) => Key?.slice(folder.length)) ?? []
const content = async () => (await client.send(new s3.GetObjectCommand({ Bucket, Key: folder + name }))).Body?.transformToString()

/**
 * Replaces texts in the editor, and saves.
 * @param {Record<string, string>} changes
 */
async function edit(changes) {
  await page.fill('#text', Object.entries(changes).reduce((text, [from, to]) => text.replaceAll(from, to), await page.inputValue('#text')))
  await go('Save')
}

await check('creates a bucket and a folder, and explains an invalid name', async () => {
  await page.goto(site)
  await inspectVariant('sign-in')
  await signIn(accessKeyId, secretAccessKey)
  await inspect('overview')
  await go('Buckets')
  await startNew('bucket', 'My Photos')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Space')
  await inspect('new-bucket')
  await go('Create bucket')
  await shows(/not valid[^]*3 to 63 lowercase/)
  await inspectVariant('invalid-name')
  await page.fill('#name', Bucket)
  await go('Create bucket')
  await startNew('folder', folder)
  await leadsOn(page.keyboard.press('Enter'))
  assert.deepEqual([`${await page.textContent('h1')}/`, await stored()], [`${Bucket}/${folder}`, ['']])
  await inspectVariant('empty-folder')
})

await check('uploads a page and a file in parts, with progress, although one part fails', async () => {
  await leadsOn(picker.setInputFiles(small))
  let attempts = 0
  await page.route(/part=2/, async (route) => {
    if (attempts++ > 0) return route.continue()
    const done = await page.locator('progress').evaluate((bar) => /** @type {HTMLProgressElement} */ (bar).position)
    if (!(done > 0.9 && done < 1)) incidents.push(`the progress after one part is ${done}`)
    return route.abort()
  })
  await writeFile('large.bin', large)
  await leadsOn(picker.setInputFiles('large.bin'))
  await page.unrouteAll()
  assert.deepEqual([await names(), attempts, await content()], [[name, 'large.bin'], 2, markup])
})

await check('downloads both as files, and sorts them', async () => {
  assert.equal(String(await download(row(name))), markup)
  assert.ok(large.equals(await download(row('large.bin'))))
  await go('Size')
  assert.deepEqual(await names(), ['large.bin', name])
})

await check('overwrites only when told to', async () => {
  const newer = { ...small, buffer: Buffer.from('newer') }
  await picker.setInputFiles(newer)
  await page.getByText('An object with this name exists').waitFor()
  await inspectVariant('upload')
  await page.check('[name=replace]')
  await leadsOn(picker.setInputFiles(newer))
  assert.equal(await content(), 'newer')
})

// Chromium reads a folder in batches of 100.
const tree = [...Array.from({ length: keys < 10_000 ? 2 : 120 }, (_, i) => `trip/<u>day/${100 + i}.txt`), 'trip/empty/']

await check('uploads a dropped folder and a chosen one', async () => {
  for (const path of ['trip/<u>day', 'trip/empty', 'chosen']) await mkdir(path, { recursive: true })
  for (const path of [...tree.slice(0, -1), 'chosen/one']) await writeFile(path, path)
  await leadsOn(drop([resolve('trip')]))
  await leadsOn(page.locator('[webkitdirectory]').setInputFiles('chosen'))
  assert.deepEqual(await stored(), ['', name, 'chosen/one', 'large.bin', ...tree])
})

await check('downloads and deletes a selection, after confirmation', async () => {
  await row('trip/').getByRole('checkbox').press('Space')
  await row(name).getByRole('checkbox').press('Space')
  await shows(/2 selected/)
  await inspectVariant('selection')
  assert.deepEqual(zipNames(await download()), [name, ...tree])
  await go('Delete')
  await inspectVariant('confirm')
  assert.ok((await stored()).includes(name))
  await go(`Delete ${tree.length + 1} objects`)
  assert.deepEqual(await stored(), ['', 'chosen/one', 'large.bin'])
})

await check('restores a deleted object and an older version, and shows details', async () => {
  await go('Versions')
  assert.deepEqual(await page.locator('tbody', { hasText: name }).locator('.badge').allTextContents(), ['delete marker', 'noncurrent', 'noncurrent'])
  await inspectVariant('versions')
  await go('Restore', row('delete marker'))
  await go('Restore')
  assert.equal(await content(), 'newer')
  await go('Restore', row('noncurrent'))
  await go('Restore')
  assert.deepEqual([await content(), await page.textContent('h1')], [markup, name])
  await shows(/was restored[^]*39 B[^]*text\/html/)
  await inspect('object')
})

await check('shares by a URL that needs no session, and copies it', async () => {
  await go('Share')
  await inspectVariant('share-form')
  await go('Create URL')
  await inspectVariant('share')
  await page.getByTitle('Copy').click()
  await page.getByText('Copied').waitFor()
  const url = await page.evaluate(() => navigator.clipboard.readText())
  assert.deepEqual([new URL(url).origin, await (await fetch(url)).text()], [endpoint, markup])
})

await check('edits the quota, lifecycle rules, bucket policy and versioning', async () => {
  await page.goto(`${site}/bucket?bucket=${Bucket}`)
  await page.fill('[name=amount]', '1')
  await go('Set quota')
  await shows(/1 % of 1(\.0+)? GiB/)
  await go('Add rule')
  await page.fill('#id', '<i>old')
  await page.fill('[name=noncurrent]', '30')
  await inspectVariant('rule')
  await go('Save rule')
  await go('Save rule')
  await go('Edit as XML')
  await edit({ '>30<': '>soon<' })
  await shows(/Line \d+: NoncurrentDays is "soon".*\n<NoncurrentDays>soon/)
  await inspectVariant('lifecycle')
  await edit({ soon: '60' })
  const { Rules } = await client.send(new s3.GetBucketLifecycleConfigurationCommand({ Bucket }))
  assert.deepEqual(Rules?.map((rule) => [rule.ID, rule.NoncurrentVersionExpiration]), [['<i>old', { NoncurrentDays: 60 }]])
  await go('Add policy')
  await edit({ Allow: 'Deny', USER: 'ann', 's3:ListBucket': 's3:PutObject', '/*': '/*.bin' })
  await inspect('settings')
  await go('Suspend')
  await go('Suspend versioning')
  assert.equal((await client.send(new s3.GetBucketVersioningCommand({ Bucket }))).Status, 'Suspended')
})

await check('shows the cluster and its traffic', async () => {
  for (const title of ['Buckets', 'Capacity', 'Events', 'Disks', 'Racks']) {
    await go(title)
    await inspectVariant(title.toLowerCase())
  }
  await leadsOn(page.locator('.disks a').first().click())
  await inspectVariant('disk')
  await go('Traffic')
  await inspectVariant('traffic')
  assert.match((await row('UploadPart').locator('[data-is=Received]').textContent()) ?? '', /^17(\.0+)? MiB/)
})

await check(`pages through, searches, downloads and deletes a selection of ${keys} keys`, async () => {
  const last = String(keys - 1).padStart(6, '0')
  await page.goto(`${site}/files?bucket=large&prefix=many/`)
  await page.fill('[name=prefix]', last)
  await go('Find')
  assert.deepEqual(await names(), [last])
  await go('many')
  await go('Next page')
  const second = await names()
  assert.deepEqual([second.length, second[0]], [200, '000200'])
  await page.check('[name=all]')
  const archived = zipNames(await download())
  assert.deepEqual([archived.length, archived.at(-1)], [keys, last])
  await go('Delete')
  await shows(/cannot be undone/)
  await control(`Delete ${keys.toLocaleString('en')} objects`).click()
  await page.getByText(`Deleted ${keys.toLocaleString('en')} objects.`).waitFor({ timeout: 120_000 + 10 * keys })
  assert.equal((await client.send(new s3.ListObjectsV2Command({ Bucket: 'large' }))).KeyCount, 0)
})

let [key, secret] = ['', '']

await check('creates a policy, a user and a group, with an error at its line', async () => {
  await page.goto(`${site}/policy`)
  await page.fill('#name', 'photo-uploads')
  await edit({ 'BUCKET/': `${Bucket}/${folder}`, BUCKET: Bucket, 's3:GetObject': '<b>Put' })
  await shows(/Line 8: Policy has invalid action/)
  assert.equal(await page.textContent('.editor mark'), '8\n')
  await inspect('policy')
  await edit({ '<b>Put': 's3:PutObject' })
  await inspectVariant('policies')
  await go('Users')
  await startNew('user', 'ann')
  await go('Create user')
  await page.selectOption('select[name=policy]', { label: 'AmazonS3ReadOnlyAccess' })
  await go('Attach')
  await go('Create access key')
  ;[key, secret] = [await page.innerText('#access-key'), await page.innerText('#secret-key')]
  await inspectVariant('new-key')
  await go('Groups')
  await inspectVariant('groups')
  await startNew('group', 'editors')
  await go('Create group')
  await page.selectOption('select[name=policy]', { label: 'photo-uploads' })
  await go('Attach')
  await page.fill('[list=users]', 'ann')
  await go('Add member')
  await inspectVariant('group')
  await go('Users')
  await inspectVariant('users')
  await go('ann')
  await inspect('user')
})

await check('names the statement that allows or denies a request', async () => {
  await go('Check access', page.locator('main'))
  await page.fill('[name=action]', 's3:PutObject')
  await page.fill('[name=resource]', `${Bucket}/${folder}${name}`)
  await go('Check')
  await shows(/Allowed[^]*Statement 1 of photo-uploads[^]*the group editors/)
  await page.fill('[name=resource]', `${Bucket}/${folder}denied.bin`)
  await go('Check')
  await shows(/Denied[^]*Statement 1 of the bucket policy[^]*"Effect": "Deny"/)
  await inspectVariant('check')
})

await check('on a phone, that user sees and does only what is allowed', async () => {
  await go('Sign out')
  await page.setViewportSize(phone)
  await signIn(key, secret)
  assert.ok(await page.isHidden('#menu'))
  await control('Menu').click()
  assert.deepEqual(await page.locator('#menu a:visible').allTextContents(), ['Buckets'])
  await page.keyboard.press('Escape')
  assert.equal(await control('New bucket').count(), 0)
  await go(Bucket)
  assert.equal(await picker.count(), 0)
  await go(folder)
  assert.equal(await control('Delete').count(), 0)
  await row(name).getByRole('checkbox').click()
  assert.equal(String(await download()), markup)
  await picker.setInputFiles([{ ...small, name: 'denied.bin' }, { ...small, name: 'allowed.txt' }])
  await page.getByText('Refresh the list').waitFor()
  await shows(/Uploaded 1 of 2[^]*Not uploaded: denied.bin.*AccessDenied/)
  await inspect('restricted')
  await page.setViewportSize(desktop)
  assert.equal((await page.goto(`${site}/racks`))?.status(), 403)
  await inspectVariant('denied')
})

await check('an upload after the end of the session fails', async () => {
  await openFolder()
  await page.context().clearCookies()
  await picker.setInputFiles({ ...small, name: 'late.txt' })
  await page.getByText('Your session has ended').waitFor()
})

await checkAdministration(client)

await check('no name or content ran as a script', async () => assert.equal(incidents.join('; '), ''))
await check('axe-core finds no serious violation, and no page is too wide', async () => assert.equal(violations.join('; '), ''))

await browser.close()
console.log('finished')
