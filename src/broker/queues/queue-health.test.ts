import assert from 'node:assert/strict'
import { test } from 'node:test'
import { shownQueues } from '../../services/queues/model/counts.ts'
import { groupId, numbered, ok, QueueWorld, topic } from './testing/queue-world.ts'

const scrape = { waitMs: 1_500 }

test("every node's health report shows the dead letters that cannot be written, and why", async () => {
  let maySee = true
  const access = { check: () => maySee }
  const group = { 'errors.deadletterqueue.topic.name': 'dlq.jobs' }
  await using world = await QueueWorld.start({ nodes: 3, group, access })
  const notes = (node: number) => world.until(world.broker(node).overview('User:ada').queueNotes())
  await world.add(numbered(2))
  await world.acknowledge(await world.take(), 'reject')
  await world.clock.run(100)
  for (const node of [1, 2, 3]) {
    const [note] = await notes(node)
    assert.equal(note?.code, 'DEAD_LETTERS_STUCK')
    assert.match(
      note.message,
      /^2 dead letters cannot be written\. Group workers on jobs-0: There is no topic dlq\.jobs/,
    )
  }
  maySee = false
  assert.match((await notes(1))[0]?.message ?? '', /^2 dead letters cannot be written\. Nothing is lost/)
  await world.createTopic('dlq.jobs', 1, { 'errors.deadletterqueue.group.enable': 'true' })
  await world.clock.run(3_000)
  assert.deepEqual(await notes(1), [])
})

test('when the memory for queues is full, a metrics scrape does not load further queues into it', async () => {
  await using world = await QueueWorld.start({ queueBytesMax: 1_000 })
  await world.add(numbered(1))
  await world.take({ groupId: 'idle' })
  await world.restart()
  await world.take()
  await world.clock.run(3_000)
  const [note] = await world.until(world.broker().ownOverview().queueNotes())
  assert.equal(note?.code, 'QUEUE_MEMORY_FULL')
  assert.equal(world.reports.length, 1)
  assert.match(world.reports[0] ?? '', /for queues are full.*largest is group workers on jobs-0/)
  const scraped = ok(await world.until(world.queues().describe('idle', undefined, scrape)))
  assert.deepEqual([scraped.partitions[0]?.counts, world.broker().queues.loaded.size], [null, 1])
  assert.equal(ok(await world.until(world.queues().describe('idle'))).partitions[0]?.counts?.ready, 1)
})

test("queue metrics show an unresponsive leader's job counts as unknown, without waiting for that leader", async () => {
  await using world = await QueueWorld.start({ nodes: 3, partitions: 3 })
  await world.add(numbered(2))
  await world.take({ waitMs: 1_000 })
  const coordinator = world.stateLog.leader
  const silent = [0, 1, 2].find(index => world.partition(index).leader !== coordinator) as number
  world.silent.add(world.partition(silent).leader)
  const { partitions } = ok(await world.until(world.queues(coordinator).describe(groupId, topic, scrape), 2_000))
  const [queue] = shownQueues(partitions)
  assert.deepEqual([queue?.ready, queue?.oldestAgeMs], [null, null])
  assert.deepEqual(
    queue?.partitions.map(({ locked, problem }) => [locked === null, problem !== null]),
    [0, 1, 2].map(index => [index === silent, index === silent]),
  )
})
