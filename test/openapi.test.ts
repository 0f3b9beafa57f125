/**
 * docs/openapi.json is written from the route table: `REWRITE=1 node --test test/openapi.test.ts`.
 * test/console/every-route.test.ts holds real responses against it.
 */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Validator } from '@seriousme/openapi-schema-validator'
import { problemStatus } from '../src/server/http/problem.ts'
import { loadRoutes, openApi } from '../src/server/http/routes/all.ts'
import { RouteFinder } from '../src/server/http/routes/finder.ts'
import { healthPaths } from '../src/server/http/server.ts'
import { describedOperations } from './support/openapi.ts'
import { root } from './support/source.ts'

const file = join(root, 'docs/openapi.json')

describe('the OpenAPI file', () => {
  it('matches the description that the broker generates from its routes', async () => {
    const text = `${JSON.stringify(await openApi(), null, 1)}\n`
    if (process.env['REWRITE']) writeFileSync(file, text)
    assert.ok(readFileSync(file, 'utf8') === text, 'run REWRITE=1 node --test test/openapi.test.ts')
  })

  it('lists exactly the HTTP routes that the broker has', async () => {
    const router = await new RouteFinder(true).load()
    const routes = Object.keys(await loadRoutes(true)).filter(key => {
      const [method = '', path = ''] = key.split(' ')
      if (method !== 'GET') return router.writesAt(path).get(method)?.key === key
      return healthPaths.has(path) !== router.hasReadAt(path)
    })
    for (const path of healthPaths) assert.ok(routes.includes(`GET ${path}`), path)
    assert.deepEqual([...describedOperations.keys()].sort(), routes.map(key => key.replace(/:(\w+)/g, '{$1}')).sort())
  })

  it('is valid OpenAPI 3.1, with a unique id for each operation', async () => {
    const validator = new Validator()
    assert.deepEqual(await validator.validate(JSON.parse(JSON.stringify(await openApi()))), { valid: true })
    assert.equal(validator.version, '3.1')
    const ids = [...describedOperations.values()].map(({ operationId }) => operationId)
    assert.deepEqual(
      ids.filter((id, index) => ids.indexOf(id) !== index),
      [],
    )
  })

  it('has the error codes that docs/http.md explains', () => {
    const rows = readFileSync(join(root, 'docs/http.md'), 'utf8').matchAll(/^\| (\d{3}) \| ([^|]+) \|/gm)
    const documented = [...rows].flatMap(([, status, codes = '']) =>
      [...codes.matchAll(/`(\w+)`/g)].map(([, code]) => [code, Number(status)]),
    )
    assert.deepEqual(Object.fromEntries(documented), problemStatus)
  })
})
