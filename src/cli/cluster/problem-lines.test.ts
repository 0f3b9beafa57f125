import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { storeStopped } from '../../wire/internal/cluster-findings.ts'
import { problemLines } from './problem-lines.ts'

it('the health output prints a cause that several nodes share once, and leaves causes out of the summary', () => {
  const stopped = (nodeId: number, why: string) => storeStopped(nodeId as NodeId, why)
  const down = { code: 'NODE_DOWN', message: 'node 4 is down: 3 partitions lack its replica' }
  assert.deepEqual(problemLines([stopped(3, 'a: b'), stopped(2, 'c'), stopped(1, 'a: b'), down]), [
    {
      line: 'nodes 1 and 3 have stopped using the object store: a: b',
      summary: 'nodes 1 and 3 have stopped using the object store',
    },
    { line: 'node 2 has stopped using the object store: c', summary: 'node 2 has stopped using the object store' },
    { line: down.message, summary: down.message },
  ])
})
