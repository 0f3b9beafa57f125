/** `tidelog cluster add`: asks the running `cluster start` for one more node. */
import type { OutputFlags } from '../terminal/options.ts'
import { show } from '../terminal/output.ts'
import { askToAdd } from './control-port.ts'
import { addressOf, nodeTable } from './layout.ts'
import { joinMsMax } from './members.ts'
import type { NewNodeOptions } from './roster.ts'

export async function addNode(flags: NewNodeOptions & OutputFlags & { readonly dataDir: string }): Promise<void> {
  const { dataDir, output, ...wishes } = flags
  const node = await askToAdd(dataDir, wishes, 2 * joinMsMax)
  await show(output, {
    data: {
      node: node.nodeId,
      kafka: addressOf(node.kafka),
      text: addressOf(node.text),
      http: addressOf(node.http),
      peers: addressOf(node.peer),
      process: node.pid,
      data: node.dataDir,
    },
    names: () => [String(node.nodeId)],
    table: () => nodeTable([node], new Map([[node.nodeId, node.pid]])),
  })
}
