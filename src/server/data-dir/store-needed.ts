/**
 * Refuses to start without an object store if topics have records in one. An operator who forgot the option would
 * otherwise find the older records gone.
 */

import { TidelogError } from '../../base/errors.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Topic } from '../../cluster/state/topics.ts'
import { mayHaveObjects } from '../../cluster/uploaded-segments.ts'

const namesMax = 10

/** Throws `CONFIG`, naming the topics and the store that they need. */
export function refuseWithoutStore({ topics, storeUrl }: Metadata): void {
  const names = [...topics.values()].filter(isInStore).map(({ name }) => name)
  if (names.length === 0) return
  const more = names.length > namesMax ? ` and ${names.length - namesMax} more` : ''
  throw new TidelogError(
    'CONFIG',
    `records of ${names.slice(0, namesMax).join(', ')}${more} are in the object store ${storeUrl}: add --store '${storeUrl}', or --store off to start without them`,
  )
}

const isInStore = ({ isDeleting, partitions }: Topic): boolean => !isDeleting && partitions.some(mayHaveObjects)
