// Checks with Chromium: a page of another origin stores and reads objects by links and
// forms that its server made with the AWS SDK for JavaScript, as far as CORS lets it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import * as s3 from '@aws-sdk/client-s3'
import { createPresignedPost } from '@aws-sdk/s3-presigned-post'
import { getSignedUrl } from '@aws-sdk/s3-request-presigner'
import { browser } from './chromium.mjs'
import { bucket as Bucket, adminKey, check, endpoint, etagOf, oddKey, refused, region } from './harness.mjs'

const client = new s3.S3Client({ endpoint, region, forcePathStyle: true })
const admin = new s3.S3Client({ endpoint, region, forcePathStyle: true, credentials: adminKey })
const of = { Bucket, Key: oddKey }

const pages = createServer((_, answer) => {
  answer.setHeader('Content-Type', 'text/html; charset=utf-8')
  answer.end('<!doctype html><title>a page</title>')
})
pages.listen(0, '127.0.0.1')
await once(pages, 'listening')
const address = pages.address()
assert.ok(address && typeof address === 'object')
const origin = `http://127.0.0.1:${address.port}`
const otherOrigin = `http://localhost:${address.port}`

const page = await browser.newPage()

/**
 * Sends a request from a script in the page and returns what the script gets to see of the
 * answer. It fails if CORS does not allow the request.
 * @param {string} method
 * @param {string} url
 * @param {string | Record<string, string>} [body] text, or the fields of a form
 */
async function fromPage(method, url, body) {
  return page.evaluate(async ({ method, url, body }) => {
    /** @type {RequestInit} */
    const request = { method, signal: AbortSignal.timeout(30_000) }
    if (typeof body === 'string') {
      request.body = new Blob([body], { type: 'text/x-test' })
    } else if (body) {
      const form = new FormData()
      for (const [name, value] of Object.entries(body)) form.append(name, value)
      form.append('file', new Blob(['by a script']), 'name.txt')
      request.body = form
    }
    const answer = await fetch(url, request)
    const { status, headers } = answer
    return { status, etag: headers.get('etag'), id: headers.get('x-amz-request-id'), text: await answer.text() }
  }, { method, url, body })
}

/** @param {string} text */
async function isStored(text) {
  const { Body } = await client.send(new s3.GetObjectCommand(of))
  assert.equal(await Body?.transformToString(), text)
}

await check('PutBucketCors for the origin of a page', async () => {
  await admin.send(new s3.CreateBucketCommand({ Bucket }))
  const rule = { AllowedOrigins: [origin], AllowedMethods: ['GET', 'PUT', 'POST'], AllowedHeaders: ['*'], ExposeHeaders: ['ETag'] }
  await admin.send(new s3.PutBucketCorsCommand({ Bucket, CORSConfiguration: { CORSRules: [rule] } }))
  await page.goto(origin)
})

await check('PUT and GET by links; a script reads ETag, and no header that is not exposed', async () => {
  const put = await fromPage('PUT', await getSignedUrl(client, new s3.PutObjectCommand(of)), 'by a link')
  assert.deepEqual([put.status, put.etag, put.id], [200, etagOf('by a link'), null])
  const get = await fromPage('GET', await getSignedUrl(client, new s3.GetObjectCommand(of)))
  assert.deepEqual([get.status, get.etag, get.text], [200, etagOf('by a link'), 'by a link'])
})

await check('UploadPart by a link, completed with the ETag that the script read', async () => {
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand(of))
  const url = await getSignedUrl(client, new s3.UploadPartCommand({ ...of, UploadId, PartNumber: 1 }))
  const { status, etag } = await fromPage('PUT', url, 'a part')
  assert.equal(status, 200)
  const Parts = [{ PartNumber: 1, ETag: etag ?? undefined }]
  await client.send(new s3.CompleteMultipartUploadCommand({ ...of, UploadId, MultipartUpload: { Parts } }))
  await isStored('a part')
})

await check('POST of a form by a script', async () => {
  const { url, fields } = await createPresignedPost(client, of)
  const { status, etag } = await fromPage('POST', url, fields)
  assert.deepEqual([status, etag], [204, etagOf('by a script')])
  await isStored('by a script')
})

await check('a form without a script, which leads back to the page', async () => {
  const { url, fields } = await createPresignedPost(client, { ...of, Fields: { success_action_redirect: `${origin}/done` } })
  const inputs = Object.entries(fields).map(([name, value]) => `<input type="hidden" name="${name}" value="${value.replaceAll('&', '&amp;')}">`)
  await page.setContent(`<form method="post" enctype="multipart/form-data" action="${url}">${inputs.join('')}<input type="file" name="file"><button>Send</button></form>`)
  await page.setInputFiles('input[type=file]', { name: 'name.txt', mimeType: 'text/plain', buffer: Buffer.from('by a form') })
  await page.click('button')
  await page.waitForURL(`${origin}/done?**`)
  assert.equal(new URL(page.url()).searchParams.get('key'), oddKey)
  await isStored('by a form')
})

await check('a script reads why an expired link is refused', async () => {
  await page.goto(origin)
  const expired = { expiresIn: 60, signingDate: new Date(Date.now() - 3_600_000) }
  const get = await fromPage('GET', await getSignedUrl(client, new s3.GetObjectCommand(of), expired))
  const put = await fromPage('PUT', await getSignedUrl(client, new s3.PutObjectCommand(of), expired), 'too late')
  for (const { status, text } of [get, put]) {
    assert.equal(status, 403)
    assert.match(text, /<Code>AccessDenied<.*expired/s)
  }
  await isStored('by a form')
})

await check('a page of an origin that is not allowed reads nothing', async () => {
  const url = await getSignedUrl(client, new s3.GetObjectCommand(of))
  await page.goto(otherOrigin)
  await refused(fromPage('GET', url), (e) => /Failed to fetch/.test(e.message))
})

await browser.close()
pages.close()
console.log('finished')
