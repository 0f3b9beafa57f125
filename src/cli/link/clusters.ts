/** Turns the flags of `tidelog link` into the two clusters and the name patterns of a link. */
import { exitCodes } from '../../base/errors.ts'
import { namePattern } from '../../base/pattern.ts'
import { type Connection, RemoteCluster } from '../../link/remote-cluster.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { openBroker } from '../client/broker-connection.ts'
import { parseBrokers } from '../client/brokers.ts'
import { type ClientSecurity, givenFile, kafkaSecurity, readClientFile } from '../client/client-config.ts'
import { clock } from '../client/kafka-client.ts'
import { certificateRefusal, loginRefusal } from '../client/unreachable.ts'
import { CliError, reasonOf } from '../terminal/failure.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { renewedTls } from './renewed-tls.ts'

export interface SourceFlags extends BrokerFlags {
  readonly from?: string
  readonly fromConfig?: string
}

export interface LinkFlags extends SourceFlags {
  readonly topics: string
  readonly exclude?: readonly string[]
  readonly groups: string
}

const silentMsMax = 30_000

export function targetOf({ brokers }: BrokerFlags): RemoteCluster {
  return clusterAt('the target', parseBrokers(brokers), kafkaSecurity(), '--client-config', givenFile()?.path)
}

export function sourceOf({ from, fromConfig }: SourceFlags): RemoteCluster {
  const file = fromConfig === undefined ? null : readClientFile(fromConfig)
  const brokers = from ?? file?.brokers
  if (!brokers)
    throw new CliError(
      exitCodes.usage,
      'name the source with --from HOST:PORT, or with bootstrap.servers in --from-config',
    )
  return clusterAt('the source', parseBrokers(brokers, '--from'), file?.security ?? {}, '--from-config', fromConfig)
}

export function topicMatcher({ topics, exclude = [] }: LinkFlags): (name: string) => boolean {
  const isIncluded = matcherOf('--topics', topics)
  const excluded = exclude.map(pattern => matcherOf('--exclude', pattern))
  return name => isIncluded(name) && !excluded.some(matches => matches(name))
}

export function matcherOf(flag: string, source: string): (name: string) => boolean {
  const pattern = namePattern(source)
  if (pattern.ok) return pattern.matches
  throw new CliError(
    exitCodes.usage,
    `${flag} '${source}' is not a regular expression: ${pattern.reason}; '.*' matches all names`,
  )
}

function clusterAt(
  name: string,
  bootstrap: readonly Address[],
  security: ClientSecurity,
  flag: string,
  path: string | undefined,
): RemoteCluster {
  const currentTls = security.tls !== undefined && path !== undefined && renewedTls(path, security.tls)
  const connect = async (address: Address): Promise<Connection> => {
    // A listener with SASL answers ApiVersions, and closes the connection at the next request.
    const failure = (error: unknown, isEarly: boolean) => {
      const refusal = loginRefusal(error) ?? certificateRefusal(error)
      const why = refusal ?? reasonOf(error)
      const mayNeedFile = isEarly && !refusal && security.sasl === undefined && !/^(?:connect|getaddrinfo) /.test(why)
      return Promise.reject(new Error(mayNeedFile ? `${why}; if it uses TLS or SASL, check ${flag}` : why))
    }
    const current = { ...security, ...(currentTls && { tls: currentTls() }) }
    const connection = await openBroker(address, current, silentMsMax).catch(error => failure(error, true))
    let responses = 0
    return {
      close: connection.close,
      async ask(api, version, body) {
        const response = await connection.ask(api, version, body).catch(error => failure(error, responses < 2))
        responses++
        return response
      },
    }
  }
  return new RemoteCluster({ name, bootstrap, connect, clock })
}
