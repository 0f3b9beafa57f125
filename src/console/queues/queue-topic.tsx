/** The choice of a topic, for the tabs of a queue that show one topic at a time. Most queues have only one. */
import type { GroupDetails } from '../../services/gateway/admin/types.ts'
import { setQuery, useParam } from '../core/router.ts'
import { Select } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Empty } from '../ui/state.tsx'

/** If the queue has no topic, `topic` is null and `choice` says so. */
export function useQueueTopic({ topics }: GroupDetails) {
  const names = topics.map(({ topic }) => topic)
  const [asked] = useParam('topic')
  const topic = names.includes(asked) ? asked : names[0]
  if (topic === undefined) {
    const choice = (
      <Card>
        <Empty icon="queues" title="The queue has no topic that you may see" />
      </Card>
    )
    return { topic: null, choice }
  }
  const choose = (next: string) => setQuery({ topic: next, page: null, after: null, job: null })
  const choice =
    names.length > 1 ? <Select label="Topic" hideLabel options={names} value={topic} onChange={choose} /> : null
  return { topic, choice }
}
