import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startBroker } from '../../embed/broker.ts'
import { loadRoutes } from './routes/all.ts'

test('an HTTP client without ACLs gets 403 from protected routes, and sees no topic name in open routes', async () => {
  const authorizer = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'
  await using broker = await startBroker({ http: true, configs: { 'authorizer.class.name': authorizer } })
  await broker.createTopic('secret')
  for (const [key, route] of Object.entries(await loadRoutes(false))) {
    if (!('rule' in route)) continue
    const path = key.slice('GET '.length)
    const { rule } = route
    const answer = await fetch(`http://${broker.http}${path.replace(':name', 'secret')}`)
    const text = await answer.text()
    assert.equal(answer.status === 403, !('open' in rule), `${path}: ${text}`)
    if (path !== '/' && path !== '/api/v1/openapi.json')
      assert.doesNotMatch(text.replaceAll(`'secret'`, ''), /secret/, path)
  }
})
