/** `store sweep`: shows why the sweep of orphaned objects has stopped, and resumes it with `--yes`. */

import { exitCodes } from '../../base/errors.ts'
import { sweepStoreApi } from '../../broker/internal/messages.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import { allNodes } from '../client/all-nodes.ts'
import { type BrokerConnection, withBroker } from '../client/broker-connection.ts'
import { parseBrokers } from '../client/brokers.ts'
import { sharingAt, withWantedNode } from '../client/one-address.ts'
import { noBrokerResponds } from '../client/unreachable.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, show, tableOf } from '../terminal/output.ts'

export async function sweepStore(flags: BrokerFlags & OutputFlags & { readonly yes?: boolean }): Promise<void> {
  const withController = await controllerOf(flags)
  const ask = (goOn: boolean) => withController(broker => broker.ask(sweepStoreApi, 0, { goOn }))
  const found = await ask(false).catch(error => {
    if (error instanceof CliError) throw error
    throw new CliError(
      exitCodes.runtime,
      'this broker does not support this command: it is not tidelog, or an older release',
    )
  })
  if (found.errorCode !== 0) throw new CliError(exitCodes.runtime, 'the broker does not allow it')
  if (!found.hasStore) throw new CliError(exitCodes.runtime, 'this broker has no object store; start it with --store')
  const { orphans, removed, stopped, examples } = found
  await show(flags.output, {
    data: { orphans, removed, stopped, examples },
    names: () => examples,
    table: () => tableOf([{ title: 'orphaned objects', of: (key: string) => key }], examples),
  })
  if (stopped === null) return note(`the sweep is running; it has deleted ${removed} objects, and ${orphans} are left`)
  if (flags.yes !== true) return note(`the sweep has stopped: ${stopped}; add --yes to delete the orphaned objects`)
  if (!(await ask(true)).isLeader) throw new CliError(exitCodes.runtime, 'the controller has changed; try again')
  note('the sweep has resumed, at one folder per minute')
}

type WithNode = <T>(task: (broker: BrokerConnection) => Promise<T>) => Promise<T>

/** Returns a function that runs a task on a connection to the controller, because only the controller sweeps. */
async function controllerOf({ brokers }: BrokerFlags): Promise<WithNode> {
  const given = parseBrokers(brokers)
  const all = await allNodes(given)
  const controller = all?.nodes.find(({ nodeId }) => nodeId === all.controllerId)
  const address = controller ?? (await controllerInMetadata(given, brokers))
  const isShared = async (at: Address) => (await sharingAt(at).catch(() => null)) !== null
  const places = [...given, address]
  const areShared = await Promise.all(places.map(isShared))
  const shared = places.filter((_, i) => areShared[i])
  if (shared.length === 0) return task => withBroker(address, task)
  if (all === null) throw new CliError(exitCodes.denied, 'this needs an ACL that allows ALTER on the cluster')
  if (controller === undefined) throw noController()
  return async task => {
    for (const at of shared) {
      const result = await withWantedNode(at, nodeId => nodeId === controller.nodeId, task)
      if (result !== null) return result
    }
    const fact = `${brokers} does not lead to the controller, node ${controller.nodeId}`
    throw new CliError(exitCodes.runtime, `${fact}; give that node’s own address with --brokers HOST:PORT`)
  }
}

const noController = () => new CliError(exitCodes.unhealthy, 'the cluster has no controller at the moment')

async function controllerInMetadata(given: readonly Address[], brokers: string): Promise<Address> {
  const errors: unknown[] = []
  for (const address of given) {
    const asking = withBroker(address, broker => broker.ask(apis.metadata, 1, { topics: [] }))
    const told = await asking.catch(error => void errors.push(error))
    if (told === undefined) continue
    const leader = told.brokers.find(({ nodeId }) => nodeId === told.controllerId)
    if (leader === undefined) throw noController()
    return { host: leader.host, port: leader.port }
  }
  throw noBrokerResponds(brokers, errors)
}
