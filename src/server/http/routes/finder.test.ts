import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { WritePath } from '../server.ts'
import { queueRoutes } from '../writes/queue-routes.ts'
import { RouteFinder } from './finder.ts'

test('the HTTP routes for queues work without loading the full route table', () => {
  for (const key of Object.keys(queueRoutes)) {
    const { found } = new RouteFinder(true).at('POST', key.slice('POST '.length).replace(':name', 'a%2Fb')) as WritePath
    assert.deepEqual([found?.key, found?.kind, found?.params], [key, 'queue', { name: 'a%2Fb' }])
  }
})

test('a resource name in the URL of an HTTP write is not percent-decoded during routing, and must not be empty', async () => {
  const finder = new RouteFinder(true)
  for (const name of ['a%2Fb', '%FF', '%', '%2525', 'a#b', 'x'.repeat(10_000)])
    assert.equal((await finder.at('DELETE', `/api/v1/groups/${name}`))?.found?.params['name'], name)
  assert.equal(await finder.at('DELETE', '/api/v1/groups/'), null)
  assert.equal(await finder.at('DELETE', '/api/v1/%67roups/a'), null)
})

test('a resource name in the URL of an HTTP read is percent-decoded only once', async () => {
  const router = await new RouteFinder(false).load()
  const found = router.findRead('/api/v1/groups/a%2F%2525?limit=1')
  assert.ok(found !== null && found !== 'malformed')
  assert.deepEqual([found.params.name, found.query['limit']], ['a/%25', '1'])
  assert.equal(router.findRead('/api/v1/groups/%FF'), 'malformed')
})
