// An OpenID Connect provider that requires PKCE and rotates refresh tokens.
import { generateKeyPairSync, sign } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import Provider from 'oidc-provider'

/** @type {Map<string, string[]>} the groups of each user */
export const users = new Map()

/**
 * `fault` is "down", or names a parameter or claim that gets a wrong value. It may also say what
 * happens to the response once a refresh token is replaced: it is "slow", "lost" or "withheld".
 * `refreshes` counts the replacements.
 */
export const settings = { fault: '', refreshes: 0 }

const slowMilliseconds = 6000

const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })

/**
 * Changes a claim, and signs the token again.
 * @param {string} token
 * @param {string} claim
 */
function falsify(token, claim) {
  const [header, payload = ''] = token.split('.')
  const claims = { ...JSON.parse(Buffer.from(payload, 'base64url').toString()), [claim]: 'other' }
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString('base64url')}`
  return `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`
}

/**
 * Starts a provider, and returns its URL. For a browser, localhost is another site than 127.0.0.1.
 * @param {string} redirectURL
 * @param {string} secret
 */
export async function startProvider(redirectURL, secret) {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const issuer = `http://localhost:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`
  const provider = new Provider(issuer, {
    clients: [{ client_id: 'ashlar', client_secret: secret, redirect_uris: [redirectURL], grant_types: ['authorization_code', 'refresh_token'] }],
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    cookies: { keys: [secret] },
    claims: { profile: ['preferred_username'], groups: ['groups'] },
    pkce: { required: () => true },
    rotateRefreshToken: true,
    findAccount: (_, id) => (users.has(id) ? { accountId: id, claims: () => ({ sub: id, preferred_username: id, groups: users.get(id) }) } : undefined),
  })
  provider.use(async (ctx, next) => {
    const { fault } = settings
    if (fault === 'down') return void ctx.req.destroy()
    if (ctx.path === '/auth' && fault in ctx.query) ctx.query = { ...ctx.query, [fault]: 'x'.repeat(43) }
    await next()
    if (ctx.oidc?.params?.grant_type === 'refresh_token' && ctx.status === 200) {
      settings.refreshes++
      if (settings.fault === 'slow') await setTimeout(slowMilliseconds)
      if (settings.fault === 'lost') return void ctx.req.socket.destroy()
      if (settings.fault === 'withheld') return void (ctx.respond = false)
    }
    const body = /** @type {any} */ (ctx.body)
    if (typeof body === 'string') ctx.body = body.replace(/@import url\(.*?\);/g, '') // a web font
    if (body?.id_token && ['iss', 'aud'].includes(fault)) body.id_token = falsify(body.id_token, fault)
  })
  server.on('request', provider.callback())
  return issuer
}
