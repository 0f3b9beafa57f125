/**
 * Draws each partition as a row of segments, with width by size and colour by writer. Each topic has its own scale. For
 * keyboard users the diagram is a single tab stop, and the arrow keys move between segments.
 */
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { ChainPartition, ChainSegment } from '../../server/http/cluster/types.ts'
import { bytes, count, dateTime, plural } from '../core/format.ts'
import { href, navigate } from '../core/router.ts'
import { NodeChip, nodeColor } from '../ui/badge.tsx'
import { Icon } from '../ui/icon.tsx'
import { Facts } from '../ui/page.tsx'
import { classes, Text } from '../ui/text.tsx'
import { isOrphan, offsetsText, placeNames, segmentText, stateText, wasRecovered } from './words.ts'

export interface PictureProps {
  readonly partitions: readonly ChainPartition[]
  readonly isUp: (node: number) => boolean
  readonly namesTopics: boolean
}

/**
 * A unique key for a segment's element. It includes the partition, because segment ids are unique only within a
 * partition.
 */
const keyOf = ({ topic, partition }: ChainPartition, { id }: ChainSegment) => `${topic}-${partition}-${id}`

const shownBytes = ({ segments }: ChainPartition) => segments.reduce((sum, one) => sum + (one.bytes ?? 0), 0)

const tableOf = ({ topic, partition }: ChainPartition) => href(['topics', topic, 'chain'], { view: 'table', partition })

export function Picture({ partitions, isUp, namesTopics }: PictureProps) {
  const prefix = useId()
  const [activeKey, setActiveKey] = useState<string | null>(null)
  const row = partitions.findIndex(one => one.segments.some(segment => keyOf(one, segment) === activeKey))
  const partition = partitions[row]
  const column = partition?.segments.findIndex(segment => keyOf(partition, segment) === activeKey) ?? -1
  const segment = partition?.segments[column]
  const activeId = segment && `${prefix}${activeKey}`

  const moveTo = (toRow: number, toColumn: number) => {
    const next = partitions[Math.max(Math.min(toRow, partitions.length - 1), 0)]
    const target = next?.segments[Math.max(Math.min(toColumn, next.segments.length - 1), 0)]
    if (next === undefined || target === undefined) return
    setActiveKey(keyOf(next, target))
    document.getElementById(`${prefix}${keyOf(next, target)}`)?.scrollIntoView({ block: 'nearest' })
  }
  const onKeyDown = (event: KeyboardEvent) => {
    const actions: Record<string, () => void> = {
      ArrowLeft: () => moveTo(row, column - 1),
      ArrowRight: () => moveTo(row, column + 1),
      ArrowUp: () => moveTo(row - 1, column),
      ArrowDown: () => moveTo(row + 1, column),
      Home: () => moveTo(row, 0),
      End: () => moveTo(row, Number.POSITIVE_INFINITY),
      Escape: () => setActiveKey(null),
      Enter: () => partition && navigate(tableOf(partition)),
    }
    const action = actions[event.key]
    if (action === undefined || event.altKey || event.ctrlKey || event.metaKey) return
    event.preventDefault()
    action()
  }

  return (
    <div class="chain">
      <table
        // biome-ignore lint/a11y/noNoninteractiveElementToInteractiveRole: ARIA in HTML allows this role on a table
        role="grid"
        aria-label="Segments of each partition, the oldest first"
        aria-activedescendant={activeId}
        tabIndex={0}
        onKeyDown={onKeyDown}
        onFocus={event => event.currentTarget.matches(':focus-visible') && moveTo(row, column)}
        onBlur={() => setActiveKey(null)}
      >
        {[...Map.groupBy(partitions, ({ topic }) => topic)].map(([topic, ofTopic]) => {
          const scale = Math.max(...ofTopic.map(shownBytes), 1)
          const hasOlder = ofTopic.some(({ older }) => older.segments > 0)
          return (
            <tbody key={topic} style={{ '--segments': Math.max(...ofTopic.map(one => one.segments.length)) }}>
              {namesTopics && (
                <tr>
                  <th scope="rowgroup" class="chain-name">
                    <a href={href(['topics', topic, 'chain'])} tabIndex={-1}>
                      <Text value={topic} clip />
                    </a>
                  </th>
                </tr>
              )}
              {ofTopic.map(one => (
                <Row
                  key={one.partition}
                  partition={one}
                  scale={scale}
                  hasOlder={hasOlder}
                  isUp={isUp}
                  prefix={prefix}
                  activeKey={activeKey}
                  setActiveKey={setActiveKey}
                />
              ))}
            </tbody>
          )
        })}
      </table>
      {partition && segment && activeId && (
        <Details anchorId={activeId} partition={partition} segment={segment} isUp={isUp} />
      )}
    </div>
  )
}

interface RowProps extends Pick<PictureProps, 'isUp'> {
  readonly partition: ChainPartition
  /** The number of bytes that corresponds to a full row. */
  readonly scale: number
  readonly hasOlder: boolean
  readonly prefix: string
  readonly activeKey: string | null
  readonly setActiveKey: (key: string | null) => void
}

function Row({ partition, scale, hasOlder, isUp, prefix, activeKey, setActiveKey }: RowProps) {
  const { older, segments, leader, inSyncReplicas, replicationFactor } = partition
  const lacksReplicas = inSyncReplicas.length < replicationFactor && segments.at(-1)?.place !== 'store'
  const isSizeKnown = segments.every(segment => segment.bytes !== null)
  return (
    <tr class={classes('chain-row', hasOlder && 'has-older')}>
      <th scope="row" class="chain-number">
        <span class="sr-only">Partition </span>
        {partition.partition}
      </th>
      {hasOlder && (
        <td class="chain-older">
          {older.segments > 0 && (
            <a
              href={tableOf(partition)}
              tabIndex={-1}
              title={`${plural(older.segments, 'older segment')}, ${bytes(older.bytes)}`}
            >
              +{count(older.segments)}
              <span class="sr-only"> older segments</span>
            </a>
          )}
        </td>
      )}
      {segments.map(segment => {
        const key = keyOf(partition, segment)
        return (
          <td
            key={key}
            id={`${prefix}${key}`}
            aria-label={segmentText(partition, segment)}
            class={classes(
              'segment',
              isOrphan(partition, segment) ? 'orphan' : segment.state,
              `in-${segment.place}`,
              wasRecovered(segment) && 'recovered',
              key === activeKey && 'active',
            )}
            style={{ '--color': nodeColor(segment.writer), '--share': (segment.bytes ?? 0) / scale }}
            onPointerEnter={() => setActiveKey(key)}
            onPointerLeave={event => event.pointerType === 'mouse' && setActiveKey(null)}
          >
            <span class="segment-bar" aria-hidden="true">
              <span>{segment.writer}</span>
              {segment.place !== 'disk' && <Icon name="cloud" />}
            </span>
            <span class="segment-replicas">
              {segment.replicas.map(id => (
                <i key={id} class={isUp(id) ? undefined : 'down'} style={{ '--color': nodeColor(id) }} />
              ))}
            </span>
          </td>
        )
      })}
      <td class="chain-size">
        {!isSizeKnown && '≥ '}
        {bytes(older.bytes + shownBytes(partition))}
        {leader === null ? (
          <span class="toned tone-bad">no leader</span>
        ) : (
          lacksReplicas && (
            <span class="toned tone-warning">
              {inSyncReplicas.length}/{replicationFactor} in sync
            </span>
          )
        )}
      </td>
    </tr>
  )
}

interface DetailsProps extends Pick<PictureProps, 'isUp'> {
  readonly anchorId: string
  readonly partition: ChainPartition
  readonly segment: ChainSegment
}

/**
 * The popup with a segment's details. It is hidden from screen readers, which get the same facts from the segment's
 * label.
 */
function Details({ anchorId, partition, segment, isUp }: DetailsProps) {
  const element = useRef<HTMLDivElement>(null)
  useLayoutEffect(() => {
    const box = element.current!
    const anchor = document.getElementById(anchorId)?.getBoundingClientRect()
    const parent = box.parentElement!.getBoundingClientRect()
    if (anchor === undefined) return
    const left = anchor.left + anchor.width / 2 - parent.left - box.offsetWidth / 2
    const fitsBelow = anchor.bottom + box.offsetHeight + 16 < innerHeight || anchor.top < box.offsetHeight + 16
    box.style.left = `${Math.max(Math.min(left, parent.width - box.offsetWidth), 0)}px`
    box.style.top = `${(fitsBelow ? anchor.bottom + 4 : anchor.top - box.offsetHeight - 8) - parent.top}px`
  })
  return (
    <div ref={element} class="segment-details" aria-hidden="true">
      <strong>
        <Text value={`${partition.topic}-${partition.partition}`} max={60} />
      </strong>
      <span class={wasRecovered(segment) || isOrphan(partition, segment) ? 'toned tone-bad' : 'muted'}>
        {stateText(partition, segment)}
      </span>
      <Facts
        facts={[
          ['Writer', <NodeChip id={segment.writer} />],
          ['Replicas', <Replicas ids={segment.replicas} isUp={isUp} />],
          ['Size', bytes(segment.bytes)],
          ['Offsets', offsetsText(partition, segment)],
          ['Place', placeNames[segment.place]],
          ['Opened', dateTime(segment.createdAtMs)],
        ]}
      />
    </div>
  )
}

export function Replicas({ ids, isUp }: { readonly ids: readonly number[] } & Pick<PictureProps, 'isUp'>) {
  if (ids.length === 0) return <span class="muted">none</span>
  return (
    <span class="nowrap">
      {ids.map(id => (
        <NodeChip key={id} id={id} hollow={!isUp(id)} />
      ))}
    </span>
  )
}

export function Key({ hasStore }: { readonly hasStore: boolean }) {
  const sample = (kind: string) => (
    <span class={`segment ${kind}`}>
      <span class="segment-bar" />
    </span>
  )
  return (
    <div class="chain-key" aria-hidden="true">
      <span>{sample('sealed')}Sealed</span>
      <span>{sample('open')}Open</span>
      <span>{sample('sealed recovered')}Sealed by a failover</span>
      {hasStore && <span>{sample('sealed in-store')}Kept in the object store</span>}
      <span class="of-replicas">
        <span class="segment-replicas">
          <i />
          <i />
          <i class="down" />
        </span>
        Replicas (hollow: down)
      </span>
    </div>
  )
}
