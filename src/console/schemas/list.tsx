/** The list of all subjects, and those of a topic. */
import type { SubjectSummary } from '../../services/registry/summary.ts'
import { apiPath } from '../core/api.ts'
import { schemaTypeNames } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href, navigate, useParam } from '../core/router.ts'
import { useMaySee } from '../core/session.ts'
import { SearchBox } from '../ui/form.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'

const hrefOf = ({ subject }: SubjectSummary) => href(['schemas', subject])

const columns: readonly Column<SubjectSummary>[] = [
  {
    id: 'subject',
    label: 'Subject',
    grow: true,
    sortBy: row => row.subject,
    cell: row => (
      <a href={hrefOf(row)}>
        <Text value={row.subject} clip />
      </a>
    ),
  },
  { id: 'type', label: 'Format', sortBy: row => row.type, cell: row => schemaTypeNames[row.type] },
  { id: 'level', label: 'Compatibility', wideOnly: true, cell: row => <span class="muted">{row.compatibility}</span> },
  { id: 'versions', label: 'Versions', numeric: true, sortBy: row => row.versions, cell: row => row.versions },
  { id: 'id', label: 'Latest id', numeric: true, wideOnly: true, sortBy: row => row.id, cell: row => row.id },
]

export function SubjectList() {
  const [text, setText] = useParam('q')
  return (
    <Page title="Schemas">
      <div class="toolbar">
        <SearchBox label="Filter subjects" value={text} onChange={setText} />
      </div>
      <Subjects
        prefix=""
        selects={subject => subject.toLowerCase().includes(text.toLowerCase())}
        isFiltered={text !== ''}
      />
    </Page>
  )
}

/** Serializers name a subject after its topic, and add `key`, `value` or the full name of a record type. */
export function SchemasTab({ topic }: { readonly topic: string }) {
  const selects = (subject: string) => /^(?:key|value|[\w.]*[A-Z.][\w.]*)$/.test(subject.slice(topic.length + 1))
  return <Subjects prefix={`${topic}-`} selects={selects} isFiltered={false} />
}

function Subjects(props: { prefix: string; selects: (subject: string) => boolean; isFiltered: boolean }) {
  const loading = useApi<{ subjects: SubjectSummary[] }>(apiPath(['subjects'], { prefix: props.prefix }), {
    everyMs: 10_000,
  })
  const none = `No schemas${useMaySee() || ' yet'}`
  const empty = props.isFiltered ? (
    <Empty icon="search" title="No subject matches" />
  ) : (
    <Empty icon="braces" title={none}>
      Give serializers this node’s HTTP address as the URL of their schema registry.
    </Empty>
  )
  return (
    <Loaded from={loading}>
      {({ subjects }) => (
        <Card flush>
          <Table
            label="Subjects"
            columns={columns}
            empty={empty}
            rows={subjects.filter(({ subject }) => props.selects(subject))}
            rowKey={row => row.subject}
            urlPrefix=""
            onRowClick={row => navigate(hrefOf(row))}
          />
        </Card>
      )}
    </Loaded>
  )
}
