/**
 * Builds the errors that close a connection after a request for an unsupported API or version. As with Kafka, the
 * client only sees the connection close, and most clients report just EOF. The broker's log therefore names the client
 * and the usual remedy.
 */
import { peekRope, type Rope } from '../../base/rope.ts'
import type { Api } from '../../wire/api-keys.ts'
import { peekRequest, requestPrefixBytes } from '../../wire/headers.ts'
import { UnsupportedRequest } from '../../wire/protocol-error.ts'

const clientIdBytesMax = 200

const tooOld =
  "set the client's Kafka version to 2.1.0 or later (kafka_version in Telegraf, Config.Version in Sarama), or upgrade the client"
const tooNew = "set the client's Kafka version to 4.4.0 or earlier, or let it negotiate versions"

export function unservedApi(frame: Rope): UnsupportedRequest {
  const { apiKey } = peekRequest(frame)
  return new UnsupportedRequest(
    `there is no API ${apiKey} here, which ${clientOf(frame)} asked for; see docs/clients.md`,
  )
}

export function unservedVersion(frame: Rope, { name, versions: [min, max] }: Api): UnsupportedRequest {
  const { apiVersion } = peekRequest(frame)
  const what = `${clientOf(frame)} sent ${name} v${apiVersion}, and this broker serves v${min} to v${max}`
  return new UnsupportedRequest(`${what}; ${apiVersion < min ? tooOld : tooNew}`)
}

/**
 * Describes the client by its id, which has the same position and encoding in every request header version that has
 * one.
 */
function clientOf(frame: Rope): string {
  const from = requestPrefixBytes + 2
  const length = frame.length < from ? -1 : peekRope(frame, requestPrefixBytes, from).readInt16BE(0)
  if (length <= 0 || from + length > frame.length) return 'a client without an id'
  const id = peekRope(frame, from, from + Math.min(length, clientIdBytesMax)).toString()
  return `client '${id.replaceAll(/\p{Cc}/gu, '?')}'`
}
