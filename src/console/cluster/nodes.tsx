/** The card of each node with its drain controls, and the dialog that explains how to add a node. */
import { useRef, useState } from 'preact/hooks'
import type { ClusterNode, Drain, DrainPreview, Listeners, NodeFacts } from '../../server/http/cluster/types.ts'
import { NodeBadge } from '../chain/chain.tsx'
import { consoleAt, post } from '../core/api.ts'
import { byteRate, bytes, count, duration, percent, plural, sentence } from '../core/format.ts'
import { useAction, useApi } from '../core/load.ts'
import { useNeedsAlter } from '../core/session.ts'
import { shellWord } from '../overview/first-lines.ts'
import { Badge, Meter, NodeChip, nodeColor } from '../ui/badge.tsx'
import { Button, CodeBlock } from '../ui/button.tsx'
import { ConfirmDialog, Dialog } from '../ui/dialog.tsx'
import { Facts } from '../ui/page.tsx'
import { Notice, ProblemNotice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'

export interface NodeCardProps {
  readonly node: ClusterNode
  /**
   * The node's own statistics, such as rates, disk and memory. Null if the node has not reported them, and undefined
   * while they are loading.
   */
  readonly facts: NodeFacts | null | undefined
  readonly drain: Drain | undefined
  /** The command that removes the node. */
  readonly removal: string
  readonly isAlone: boolean
  /** Whether the node is stateless, so that its disk is only a cache. */
  readonly isStateless: boolean
}

const drainPath = (id: number) => `cluster/nodes/${id}/drain`

export function NodeCard({ node, facts: reported, drain, removal, isAlone, isStateless }: NodeCardProps) {
  const { id, up, controller, voter, rack, roles, doors, leads } = node
  const needs = useNeedsAlter('altersCluster')
  const [isAsking, setAsking] = useState(false)
  const facts = up ? reported : null
  const role = [...roles, ...(isAlone ? [] : [voter ? 'voter' : 'learner'])].join(', ')
  return (
    <section class="card node-card" aria-label={`Node ${id}`} style={{ '--color': nodeColor(id) }}>
      <header class="row">
        <NodeChip id={id} hollow={!up} />
        <h2>{isAlone ? 'Standalone broker' : `Node ${id}`}</h2>
        {controller && !isAlone && <Badge tone="info">Controller</Badge>}
        <NodeBadge {...node} removable={drain?.removable === true} />
        {up && facts === null && (
          <Badge tone="warning" title="It does not respond.">
            No report
          </Badge>
        )}
        {!isAlone && drain === undefined && (
          <span class="push">
            <Button small changes needs={needs} label={`Drain node ${id}`} onClick={() => setAsking(true)}>
              Drain
            </Button>
          </span>
        )}
      </header>
      <dl class="node-figures">
        <Figure label="Writes" value={plural(leads, 'partition')} />
        <Figure label="Produced" value={byteRate(facts?.rates.bytesIn)} />
        <Figure label="Fetched" value={byteRate(facts?.rates.bytesOut)} />
      </dl>
      <Disk disk={facts?.disk} label={isStateless ? 'Cache disk' : 'Disk'} />
      <Facts
        facts={[
          ['Address', <Text value={doors['kafka'] ?? '–'} />],
          ...(isAlone || !doors['http']
            ? []
            : [
                [
                  'Console',
                  <a href={consoleAt(doors['http'])}>
                    <Text value={doors['http']} />
                  </a>,
                ] as const,
              ]),
          ['Roles', role],
          ...(rack === null ? [] : [['Rack', <Text value={rack} max={100} />] as const]),
          ...(isAlone || isStateless ? [] : [['Replicas', up ? <Copies node={node} drain={drain} /> : '–'] as const]),
          ['Memory', bytes(facts?.memoryBytes)],
          ['Running', facts ? `${duration(facts.uptimeSeconds * 1000)}, version ${facts.version}` : '–'],
        ]}
      />
      {!up && drain === undefined && (
        <div class="node-drain">
          <p>If the node and its disk are lost for good, this command removes it:</p>
          <CodeBlock code={`${removal} --dead`} />
        </div>
      )}
      {drain && <DrainProgress drain={drain} removal={removal} />}
      {isAsking && <DrainDialog node={node} onClose={() => setAsking(false)} />}
    </section>
  )
}

/** It names a node that stays, because the command would otherwise go to a broker on the operator's own machine. */
export function removeCommand(id: number, nodes: readonly ClusterNode[], info: Listeners | undefined): string {
  const [other = 'HOST:PORT'] = nodes.flatMap(node => (node.id !== id && node.up ? (node.doors['kafka'] ?? []) : []))
  const [listener] = info?.listeners ?? []
  const login = listener && (listener.tls || listener.mechanisms.length > 0) ? ' --client-config FILE' : ''
  return `${info?.command ?? 'tidelog'} cluster remove ${id} -b ${shellWord(other)}${login}`
}

function Figure({ label, value }: { readonly label: string; readonly value: string }) {
  return (
    <div>
      <dt>{label}</dt>
      <dd>{value}</dd>
    </div>
  )
}

/** `copies` counts the partitions that are written to a node, which a drain ends long before the node is empty. */
function Copies({ node: { copies, behind, behindBytes }, drain }: Pick<NodeCardProps, 'node' | 'drain'>) {
  if (drain !== undefined) {
    const left = drain.openSegments + drain.segmentsToCopy
    return <>{left === 0 ? 'none that the cluster needs' : `${plural(left, 'segment')} still needed`}</>
  }
  return (
    <>
      {count(copies)}
      {behind > 0 && (
        <span class="toned tone-warning">
          {' · '}behind in {plural(behind, 'partition')}
          {behindBytes > 0 && `, ${bytes(behindBytes)}`}
        </span>
      )}
    </>
  )
}

function Disk({ disk, label }: { readonly disk: NodeFacts['disk'] | undefined; readonly label: string }) {
  const used = disk === undefined || disk.totalBytes === 0 ? 0 : 1 - disk.freeBytes / disk.totalBytes
  const text = disk
    ? `${bytes(disk.storedBytes)} of records, ${disk.full ? 'full' : `${bytes(disk.freeBytes)} free`}`
    : 'not known'
  const tone = disk?.full || used > 0.95 ? 'bad' : used > 0.85 ? 'warning' : 'info'
  return (
    <div class="node-disk">
      <div class="row">
        <span class="muted">{label}</span>
        <span class="push">{text}</span>
      </div>
      <Meter value={used} tone={tone} label={`${label}: ${disk ? `${percent(used)} used` : text}`} />
    </div>
  )
}

function DrainDialog({ node: { id, leads }, onClose }: { readonly node: ClusterNode; readonly onClose: () => void }) {
  const { data, problem } = useApi<DrainPreview>(drainPath(id), { everyMs: 2_000 })
  const drain = async () => {
    await post(drainPath(id), {}, { method: 'PUT' })
    toast(`Node ${id} is draining`)
  }
  return (
    <ConfirmDialog
      title={`Drain node ${id}?`}
      action="Drain node"
      disabled={data?.refusal !== null}
      onSubmit={drain}
      onClose={onClose}
    >
      <ProblemNotice problem={problem} />
      {data?.refusal && (
        <Notice tone="bad" title="This node cannot be drained now.">
          <Text value={sentence(data.refusal)} />
        </Notice>
      )}
      <p>
        Node {id} hands the {plural(leads, 'partition')} that it writes to other nodes, and they copy its replicas.
        Clients keep working.
      </p>
      <p class="muted">
        You can cancel the drain at any time. The node stays in the cluster until you remove it. After its first drain,
        a cluster cannot be downgraded to a release that has no drains.
      </p>
    </ConfirmDialog>
  )
}

interface AddNodeProps {
  readonly isAlone: boolean
  readonly listeners: Listeners | undefined
  readonly onClose: () => void
}

export function AddNodeDialog({ isAlone, listeners, onClose }: AddNodeProps) {
  const start = `${listeners?.command ?? 'tidelog'} start --join ${shellWord(listeners?.peer ?? 'NODE:9093')}`
  return (
    <Dialog title="Add a node" onClose={onClose}>
      {isAlone && (
        <p>
          This broker must run with <code>--peer-port</code>, <code>--cluster-secret-file</code> and a{' '}
          <code>--host</code> that the new node can reach.
        </p>
      )}
      <p>
        Start the new node with an empty data directory, the cluster's secret, and the inter-node address of a running
        node:
      </p>
      <CodeBlock code={`${start} --cluster-secret-file FILE --data-dir FOLDER`} />
      <p class="muted">
        Add the listener and security options of the other nodes. The new node appears here, and takes its share of new
        records within seconds. See "Add a node" in docs/cluster.md.
      </p>
    </Dialog>
  )
}

function DrainProgress({ drain, removal }: { readonly drain: Drain; readonly removal: string }) {
  const needs = useNeedsAlter('altersCluster')
  const { node, state, leads, openSegments, segmentsToCopy, bytesToCopy, obstacles, removable } = drain
  const { run, isBusy, problem } = useAction()
  // The cluster reports only the drain's remaining segments, so progress is measured against the highest count that
  // this page has seen.
  const most = useRef(0)
  const left = openSegments + segmentsToCopy
  most.current = Math.max(most.current, left)
  const parts = [
    leads > 0 && `${plural(leads, 'partition')} to hand over`,
    openSegments > leads && `${plural(openSegments, 'open segment')} to roll`,
    segmentsToCopy > 0 && `${plural(segmentsToCopy, 'segment')} (${bytes(bytesToCopy)}) to copy`,
  ]
  const text = removable
    ? 'Drained. This command removes the node:'
    : sentence(parts.filter(Boolean).join(', ') || 'finishing the drain')
  const cancel = async () => {
    await post(drainPath(node), {}, { method: 'DELETE' })
    toast(`Node ${node} is active again`)
  }
  return (
    <div class="node-drain">
      <Meter
        value={removable ? 1 : 1 - left / (most.current + 1)}
        tone={removable ? 'good' : 'warning'}
        label={`Drain: ${plural(left, 'segment')} left`}
      />
      <p role="status">{text}</p>
      {removable && <CodeBlock code={removal} />}
      {obstacles.map(({ message, topics }) => (
        <p class="toned tone-warning">
          <Text value={sentence(`${message}${topics.length > 0 ? ` (${topics.slice(0, 3).join(', ')})` : ''}`)} />
        </p>
      ))}
      <ProblemNotice problem={problem} />
      {state === 'draining' && (
        <div>
          <Button small changes needs={needs} busy={isBusy} onClick={() => run(cancel)}>
            Cancel the drain
          </Button>
        </div>
      )}
    </div>
  )
}
