/** A real OpenID provider (`oidc-provider`) on loopback. Its login page asks only for a name, and loads nothing else. */
import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import Provider, { type ClientMetadata, type Configuration } from 'oidc-provider'

export interface ProviderOptions {
  readonly consoleUrl: string
  /** The claims of each user. Any other name cancels the login. */
  readonly users: Readonly<Record<string, object>>
  readonly client?: Partial<ClientMetadata>
  readonly configuration?: Configuration
}

export const clientSecret = 'a+b/c=%~ d:e'

/** An HTTP server on a free port of loopback. */
export async function serve(listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    port: (server.address() as AddressInfo).port,
    [Symbol.dispose]() {
      server.close()
      server.closeAllConnections()
    },
  }
}

export async function startProvider({ consoleUrl, users, client, configuration }: ProviderOptions) {
  const server = await serve((request, response) => {
    if (controls.intercept(request, response)) return
    if (request.url?.startsWith('/interaction/')) void interact(request, response)
    else void provider.callback()(request, response)
  })
  const issuer = `http://127.0.0.1:${server.port}`
  const create = () =>
    new Provider(issuer, {
      clients: [{ client_id: 'console', client_secret: clientSecret, redirect_uris: [consoleUrl], ...client }],
      jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
      cookies: { keys: ['test'] },
      claims: { email: ['email', 'email_verified'], profile: ['name', 'groups', '_claim_names', '_claim_sources'] },
      pkce: { required: () => true },
      ttl: { AccessToken: 60, IdToken: 60, Interaction: 600, Session: 600, Grant: 600 },
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...users[sub] }) }),
      renderError: (context, out) => void Object.assign(context, { body: out }),
      ...configuration,
      features: { devInteractions: { enabled: false }, ...configuration?.features },
    })
  let provider = create()

  async function interact(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const accountId = new URL(request.url ?? '', issuer).searchParams.get('name')
    if (accountId === null)
      return void response
        .setHeader('content-type', 'text/html')
        .end('<form><input name="name" aria-label="Name"></form>')
    if (!(accountId in users)) return provider.interactionFinished(request, response, { error: 'access_denied' })
    const grant = new provider.Grant({ accountId, clientId: 'console' })
    grant.addOIDCScope('openid profile email')
    await provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: await grant.save() },
    })
  }

  const controls = {
    issuer,
    /** Returns true if it has taken the request. */
    intercept: (_request: IncomingMessage, _response: ServerResponse) => false,
    rotateKeys() {
      provider = create()
    },
    /** Does what a browser does at the provider. Returns the query with which it comes back to the console. */
    async visit(url: string, name: string): Promise<string> {
      const cookies = new Map<string, string>()
      let next = new URL(url)
      while (next.origin === issuer) {
        if (next.pathname.startsWith('/interaction/')) next.searchParams.set('name', name)
        const response = await fetch(next, {
          redirect: 'manual',
          headers: { cookie: [...cookies.values()].join('; ') },
        })
        for (const line of response.headers.getSetCookie()) cookies.set(line.split('=')[0]!, line.split(';')[0]!)
        const text = await response.text()
        next = new URL(response.headers.get('location') ?? assert.fail(text), next)
      }
      assert.equal(next.origin + next.pathname, consoleUrl)
      return next.search.slice(1)
    },
    [Symbol.dispose]: server[Symbol.dispose],
  }
  return controls
}
