/** Asks the target of a link about its linked topics. */
import { describeLinksApi, type LinkStatus } from '../services/links/messages.ts'
import { errorText, LinkError, type RemoteCluster } from './remote-cluster.ts'

/** Describes the named topics, or all, that are or were linked. */
export async function describeLinks(
  target: RemoteCluster,
  names: readonly string[] | null,
  nodeId: number | null = null,
): Promise<readonly LinkStatus[]> {
  const response = await target.ask(nodeId, describeLinksApi, { names })
  if (response.errorCode === 0) return response.topics
  target.rotate()
  throw new LinkError(`the target does not describe its links: ${errorText(response)}`)
}
