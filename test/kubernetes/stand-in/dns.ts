/** Stands in for the cluster's DNS and its cache. There are no cluster IPs: the name of any Service gives its ready pods. */
import { createSocket } from 'node:dgram'
import { readFileSync, writeFileSync } from 'node:fs'
import { isIPv4 } from 'node:net'
import { kafkaHost } from '../../../src/platform/sockets/address.ts'
import { type Api, follow, type Resource } from './control-plane.ts'

const headerBytes = 12

export function serveDns(api: Api): void {
  let records: readonly (readonly [name: string, address: string])[] = []
  follow(api, '/apis/discovery.k8s.io/v1/endpointslices', slices => {
    records = slices.flatMap(recordsOf)
  })
  writeFileSync('dns-cache-ms', '0')
  const cache = new Map<string, { readonly atMs: number; readonly addresses: readonly string[] }>()
  const addressesOf = (name: string) => {
    const known = cache.get(name)
    // A cluster IP never changes, so only the names of the headless Service go stale.
    const keepMs = name.includes('-nodes.') ? Number(readFileSync('dns-cache-ms', 'utf8')) : 0
    if (known !== undefined && performance.now() < known.atMs + keepMs) return known.addresses
    const addresses = records.flatMap(([each, address]) => (each === name ? address : []))
    cache.set(name, { atMs: performance.now(), addresses })
    return addresses
  }
  const socket = createSocket('udp6', (query, { port, address }) =>
    socket.send(respond(query, addressesOf), port, address),
  )
  socket.bind(53)
}

function recordsOf({ metadata, endpoints }: Resource): [string, string][] {
  const service = `${metadata.labels['kubernetes.io/service-name']}.${metadata.namespace}.svc.cluster.local`
  return (endpoints ?? []).flatMap(({ conditions, hostname, addresses }: Resource) =>
    conditions.ready
      ? [service, ...(hostname ? [`${hostname}.${service}`] : [])].map(name => [name, addresses[0]])
      : [],
  )
}

function respond(query: Buffer, addressesOf: (name: string) => readonly string[]): Buffer {
  const labels: string[] = []
  let at = headerBytes
  for (; query.readUInt8(at) > 0; at += 1 + query.readUInt8(at))
    labels.push(query.toString('latin1', at + 1, at + 1 + query.readUInt8(at)))
  const type = query.readUInt16BE(at + 1)
  const addresses = addressesOf(labels.join('.').toLowerCase())
  const answers = addresses
    .filter(address => type === (isIPv4(address) ? 1 : 28))
    .map(bytesOf)
    .map(data => Buffer.concat([words(0xc000 + headerBytes, type, 1, 0, 0, data.length), data]))
  const header = words(query.readUInt16BE(0), addresses.length > 0 ? 0x8580 : 0x8583, 1, answers.length, 0, 0)
  return Buffer.concat([header, query.subarray(headerBytes, at + 5), ...answers])
}

const words = (...values: number[]) => Buffer.from(values.flatMap(value => [value >> 8, value & 255]))

function bytesOf(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number))
  const groups = kafkaHost(address).slice(1).split(':')
  return words(...groups.map(group => Number.parseInt(group, 16)))
}
