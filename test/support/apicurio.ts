/** A stand-in for Apicurio Registry on loopback, with the limits that its Confluent API has in releases 2 and 3. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'

export interface Artifact {
  readonly id: string
  readonly groupId?: string
  readonly type?: string
  readonly versions?: number
  readonly isDisabled?: boolean
  readonly rules?: Readonly<Record<string, string>>
}

interface Options {
  readonly subjectsMax?: number
  /** Whether subjects are named GROUP:ID. */
  readonly concatenates?: boolean
}

/** Its global level is FULL, and the group `strict` has FULL_TRANSITIVE. `proxied` serves only the Confluent API. */
export async function apicurio(release: 2 | 3, artifacts: readonly Artifact[], options: Options = {}) {
  const { subjectsMax = 1000, concatenates = false } = options
  const subjectOf = ({ groupId, id }: Artifact) => (concatenates ? `${groupId}:${id}` : id)

  function compatible([area, subject, , version]: string[], query: URLSearchParams, group: unknown): unknown {
    const visible = artifacts.filter(({ groupId }) => concatenates || groupId === group)
    if (subject === undefined && area === 'config') return { compatibilityLevel: 'FULL' }
    // The limit applies before the filter, so a short list can be incomplete too.
    if (subject === undefined) return visible.slice(0, subjectsMax).flatMap(one => (one.type ? [] : subjectOf(one)))
    const artifact = visible.find(one => subjectOf(one) === subject)
    if (artifact === undefined) return undefined
    const { rules, versions = 1, isDisabled } = artifact
    const inherited = release === 3 && query.has('defaultToGlobal') ? 'FULL' : 'NONE'
    if (area === 'config') return { compatibilityLevel: rules?.['COMPATIBILITY'] ?? inherited }
    if (isDisabled && (version !== undefined || !query.has('deleted'))) return undefined
    if (version === undefined) return Array.from({ length: Math.min(versions, 500) }, (_, n) => n + 1)
    const id = Number(version) || versions
    return { id, version: id, schema: JSON.stringify({ type: 'fixed', name: 'F', size: id }) }
  }

  function own([api, area, group, kind, id]: string[], query: URLSearchParams): unknown {
    if (api !== `v${release}`) return undefined
    if (area === 'search') {
      const page = artifacts.slice(Number(query.get('offset'))).slice(0, 4)
      const shown = ({ id, groupId, type = 'AVRO' }: Artifact) =>
        release === 2 ? { groupId, id, type } : { groupId, artifactId: id, artifactType: type }
      return { count: artifacts.length, artifacts: page.map(shown) }
    }
    if (kind === 'rules') {
      if (group === 'strict') return id === undefined ? ['COMPATIBILITY'] : { config: 'FULL_TRANSITIVE' }
      return group === 'default' || id !== undefined ? undefined : []
    }
    const artifact = artifacts.find(one => one.id === id && (one.groupId ?? 'default') === group)
    return artifact && Object.keys(artifact.rules ?? {})
  }

  const server = createServer(({ url = '', headers }, response) => {
    const { pathname, searchParams } = new URL(url.replace(/^\/proxy/, '/apis/ccompat/v7'), 'http://localhost')
    const [, , api, ...parts] = pathname.split('/').map(decodeURIComponent)
    const group = headers['x-registry-groupid']
    const body = api === 'ccompat' ? compatible(parts.slice(1), searchParams, group) : own(parts, searchParams)
    const missing = api === 'ccompat' ? { error_code: 40401 } : { status: 404 }
    response.writeHead(body === undefined ? 404 : 200).end(JSON.stringify(body ?? missing))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return {
    url: `${origin}/apis/ccompat/v7`,
    proxied: `${origin}/proxy`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
