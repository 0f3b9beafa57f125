/**
 * Finds a broker's HTTP address. One machine may run several brokers, so the broker is asked for the config that holds
 * its HTTP address. The default port is tried if the broker does not report one, because it is still starting and
 * listens only on HTTP.
 */

import { connect } from 'node:net'
import { exitCodes } from '../../base/errors.ts'
import { maskedValue } from '../../base/secrets.ts'
import { type Address, addressText, parseAddress } from '../../platform/sockets/address.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, HttpFlags } from '../terminal/options.ts'
import { brokerConfigAt } from './broker-connection.ts'
import { parseBrokers } from './brokers.ts'
import { askApi, type HttpEndpoint, isObject } from './http-api.ts'
import { noBrokerResponds, unreachable } from './unreachable.ts'

const httpPort = 8080
const answerMsMax = 3_000
const configName = 'tidelog.http.address'

/**
 * Uses `--http` if given, otherwise the address reported by the first broker that responds, otherwise the default port
 * on the first broker's host.
 */
export async function findHttpEndpoint(flags: BrokerFlags & HttpFlags, usualPort = httpPort): Promise<HttpEndpoint> {
  if (flags.http !== undefined) return { address: parseHttp(flags.http), isCertain: true }
  const brokers = parseBrokers(flags.brokers)
  let isAnswered = false
  const errors: unknown[] = []
  for (const broker of brokers) {
    const told = await brokerConfigAt(broker, configName).catch(error => {
      errors.push(error)
      return throwIfDenied(broker, error)
    })
    if (told === undefined) continue
    isAnswered = true
    if (told.value === '') {
      throw new CliError(
        exitCodes.runtime,
        `the HTTP listener of the broker at ${addressText(broker)} is disabled; enable it with --http-port`,
      )
    }
    const address = told.value === null ? null : parseAddress(told.value)
    if (address !== null && told.isShared) return { address: await httpBehind(broker, address.port), isCertain: true }
    // The configured host may be a wildcard address, so use the host at which the broker was just reached.
    if (address !== null) return { address: { host: broker.host, port: address.port }, isCertain: true }
  }
  const usual = { host: brokers[0]!.host, port: usualPort }
  if (!isAnswered && !(await isOpen(usual))) {
    throw noBrokerResponds(brokers.map(addressText).join(','), errors)
  }
  return { address: usual, isCertain: false, isBrokerSilent: !isAnswered }
}

/**
 * Finds an HTTP address for a cluster that is behind one shared address. A load balancer or tunnel may not forward the
 * HTTP port, and an unrelated broker may use that port on the same host. So a candidate must report the right cluster
 * id. Any node of the cluster will do.
 */
async function httpBehind(broker: Address, port: number): Promise<Address> {
  const [{ allNodes }, { sharingAt }] = await Promise.all([import('./all-nodes.ts'), import('./one-address.ts')])
  const [sharing, all] = await Promise.all([sharingAt(broker).catch(() => null), allNodes([broker])])
  const own = all?.nodes.flatMap(({ httpHost, httpPort }) =>
    httpHost === '' ? [] : { host: httpHost, port: httpPort },
  )
  const candidates = [{ host: broker.host, port }, ...(own ?? [])]
  // Probe all candidates in parallel, because each host behind a firewall takes the whole timeout.
  const opening = candidates.map(isOpen)
  let denied: CliError | null = null
  for (const [index, address] of candidates.entries()) {
    if (!(await opening[index])) continue
    const node = await askApi(address, '/api/v1/node').catch(error => {
      if (error instanceof CliError && error.exitCode === exitCodes.denied) denied ??= error
    })
    if (isObject(node) && node['clusterId'] === sharing?.clusterId) return address
  }
  const fact = `${addressText(broker)} is one address for a whole cluster, and this command needs the HTTP port of one of its nodes`
  const todo = `forward port ${port} too, or give a node's HTTP address with --http HOST:PORT`
  throw denied ?? new CliError(exitCodes.unreachable, `${fact}; ${todo}`)
}

/**
 * Throws if the broker denied access. Falling back to the default HTTP port would be unsafe: another program may listen
 * there, and must not get the password.
 */
function throwIfDenied(broker: Address, error: unknown): undefined {
  const { exitCode, message } = error instanceof CliError ? error : unreachable([broker], error)
  if (exitCode !== exitCodes.denied) return undefined
  const isForAcl = error instanceof CliError
  throw new CliError(exitCode, isForAcl ? `${message}; or give its HTTP port with --http HOST:PORT` : message)
}

function isOpen({ host, port }: Address): Promise<boolean> {
  return new Promise(resolve => {
    const socket = connect({ host, port, timeout: answerMsMax })
    const onOutcome = (isOpen: boolean) => {
      socket.destroy()
      resolve(isOpen)
    }
    socket.once('connect', () => onOutcome(true))
    socket.once('error', () => onOutcome(false)).once('timeout', () => onOutcome(false))
  })
}

function parseHttp(text: string): Address {
  const address = parseAddress(text) ?? parseAddress(`${text}:${httpPort}`)
  if (address !== null) return address
  throw new CliError(
    exitCodes.usage,
    `--http ${maskedValue(text)} is not HOST:PORT; write localhost:8080 or [::1]:8080`,
  )
}
