/** The schema registry's subjects for the console. The registry itself loads with the first request. */
import { array, integer, object, string } from '../../../base/json-schema.ts'
import { subjectDetail, subjectSummary } from '../../../services/registry/summary.ts'
import { integerIn, parametersIn } from '../query.ts'
import { type Routes, read } from '../route.ts'
import type { CallerView } from '../subject.ts'

const access = {
  description: 'Needs Describe on the topic whose name is that of the subject, without `-key` or `-value`.',
  rule: { open: 'it needs Describe on the topic of each subject' },
}

const ask = async (seen: CallerView, key: 'summaries' | 'detail', given: object) =>
  (await (await import('./registry.ts')).resultOf(seen.gateway(), key, given, {}, 'subjects')) as never

export const subjectRoutes: Routes = {
  'GET /api/v1/subjects': read({
    id: 'listSubjects',
    summary: 'List the subjects of the schema registry',
    query: {
      prefix: string('Only subjects that begin with this.'),
      schemaId: integer('Only subjects that have this schema.'),
    },
    response: object({ subjects: array(subjectSummary) }),
    ...access,
    run(seen, { query }) {
      const { prefix, schemaId } = parametersIn(query, ['prefix', 'schemaId'])
      const id = schemaId === undefined ? undefined : integerIn(schemaId, 'schemaId', 0)
      return ask(seen, 'summaries', { subjectPrefix: prefix, id })
    },
  }),
  'GET /api/v1/subjects/:name': read({
    id: 'describeSubject',
    summary: 'Read one version of a subject',
    query: { version: integer('The latest by default.') },
    response: subjectDetail,
    ...access,
    run: (seen, { params, query }) =>
      ask(seen, 'detail', { ...parametersIn(query, ['version']), subject: params.name }),
  }),
}
