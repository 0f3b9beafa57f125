/** One version of a subject, with what has changed since an earlier one. */
import { useMemo, useState } from 'preact/hooks'
import type { SubjectDetail } from '../../services/registry/summary.ts'
import { apiPath, get } from '../core/api.ts'
import { plural, schemaTypeNames } from '../core/format.ts'
import { useLoad } from '../core/load.ts'
import { href, type Params, setQuery, usePlace } from '../core/router.ts'
import { CopyButton } from '../ui/button.tsx'
import { Select } from '../ui/form.tsx'
import { Card, Facts, Page } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { comparedLines } from './lines.ts'

interface Compared {
  readonly shown: SubjectDetail
  /** The same as `shown` if nothing is compared. */
  readonly before: SubjectDetail
}

export function SubjectPage({ params: { name = '' } }: { readonly params: Params }) {
  const { query } = usePlace()
  const load = async (signal: AbortSignal): Promise<Compared> => {
    const read = (version: string | number | null) =>
      get<SubjectDetail>(apiPath(['subjects', name], { version }), signal)
    const shown = await read(query.get('version'))
    const since = query.get('since') ?? shown.versions.findLast(one => one < shown.version) ?? 'none'
    return { shown, before: since === 'none' ? shown : await read(since) }
  }
  return (
    <Page title={name} parent={{ label: 'Schemas', href: href(['schemas']) }}>
      <Loaded from={useLoad(`${name}?${query}`, load, { keep: true })}>{compared => <Version {...compared} />}</Loaded>
    </Page>
  )
}

const marks = { added: ['ins', '+'], removed: ['del', '−'], none: ['div', ' '] } as const

function Version({ shown, before }: Compared) {
  const lines = useMemo(() => comparedLines(before, shown), [before, shown])
  const [linesMax, setLinesMax] = useState(2_000)
  const countOf = (change: string) => lines.filter(line => line.change === change).length
  const versions = shown.versions.toReversed()
  const earlier = versions.filter(one => one < shown.version).map(one => [`${one}`, `Changes since ${one}`] as const)
  const references = shown.references.map(({ subject, version }) => (
    <div key={subject}>
      <a href={href(['schemas', subject], { version })}>
        <Text value={`${subject}, version ${version}`} />
      </a>
    </div>
  ))
  return (
    <>
      <div class="toolbar">
        <Select
          label="Version"
          hideLabel
          options={versions.map(one => [`${one}`, `Version ${one}`] as const)}
          value={`${shown.version}`}
          onChange={version => setQuery({ version, since: null })}
        />
        {earlier.length > 0 && (
          <Select<string>
            label="Compare with"
            hideLabel
            options={[...earlier, ['none', 'Without changes']]}
            value={before === shown ? 'none' : `${before.version}`}
            onChange={since => setQuery({ since })}
          />
        )}
      </div>
      <Card>
        <Facts
          facts={[
            ['Schema id', shown.id],
            ['Format', schemaTypeNames[shown.type]],
            ['Compatibility', shown.compatibility],
            ...(references.length > 0 ? [['Refers to', references] as const] : []),
          ]}
        />
      </Card>
      <Card
        flush
        title={`Version ${shown.version}`}
        subtitle={
          before !== shown &&
          `${plural(countOf('added'), 'line')} added and ${countOf('removed')} removed since version ${before.version}`
        }
        actions={<CopyButton text={shown.schema} label="Copy the schema" />}
      >
        <div class="schema-lines mono">
          {lines.slice(0, linesMax).map(({ text, change }, index) => {
            const [Tag, mark] = marks[change ?? 'none']
            return (
              <Tag key={index}>
                <Text value={`${mark} ${text}`} multiline />
              </Tag>
            )
          })}
          {lines.length > linesMax && (
            <button type="button" class="link" onClick={() => setLinesMax(linesMax * 4)}>
              Show more
            </button>
          )}
        </div>
      </Card>
    </>
  )
}
