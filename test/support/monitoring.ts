/** The shipped alert rules and dashboard, and promtool as their judge on pages that real nodes have served. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { parse } from 'yaml'
import { ask } from './http.ts'
import { root } from './source.ts'
import { tempDir } from './temp-dir.ts'
import { eventually, within } from './waiting.ts'

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly labels: { readonly severity: string }
  readonly annotations: { readonly runbook?: string }
}

const rulesPath = join(root, 'deploy/prometheus/alerts.yaml')
export const alertRules: readonly Rule[] = parse(readFileSync(rulesPath, 'utf8')).groups.flatMap(
  ({ rules }: { rules: Rule[] }) => rules,
)
export const panels: readonly { title: string; targets?: { expr: string }[] }[] = JSON.parse(
  readFileSync(join(root, 'deploy/grafana/tidelog.json'), 'utf8'),
).panels

export const panel = (title: string) =>
  panels.find(one => one.title === title)?.targets?.[0]?.expr ?? assert.fail(`there is no panel ${title}`)

/** The page of each target. It is empty if the scrape failed, and null if Prometheus no longer knows the target. */
export type Pages = readonly (string | null)[]

/** Pages, and for how long Prometheus gets them. */
export type Stage = readonly [pages: Pages, seconds: number]

type Targets = readonly { readonly httpPort: number }[]

const scrapeSeconds = 15
/** Prometheus's default. */
const scrapeMsMax = 10_000
/** Longer than a node caches its page. */
const cachedMs = 2_100
const problemMsMax = 150_000

export function scrape(targets: Targets): Promise<string[]> {
  return Promise.all(
    targets.map(({ httpPort }) =>
      within(scrapeMsMax, 'a scrape', ask(httpPort, '/metrics')).then(
        ({ status, text }) => (status === 200 ? text : ''),
        () => '',
      ),
    ),
  )
}

export const problem = (code: string) => RegExp(`^tidelog_cluster_problems\\{code="${code}"\\}`, 'm')
export const showing = (pattern: RegExp) => (pages: readonly string[]) => pages.some(page => pattern.test(page))
export const allHealthy = (pages: readonly string[]) => pages.every(page => page !== '' && !problem('.*').test(page))

/** The first pages that are as wanted. */
export async function scrapeWhen(targets: Targets, isWanted: (pages: string[]) => boolean): Promise<string[]> {
  let pages: string[] = []
  const check = async () => {
    pages = await scrape(targets)
    return isWanted(pages) && pages
  }
  return eventually(problemMsMax, 'the wanted pages', check, 500).catch(error => {
    const problems = pages.map(page => page.match(/^tidelog_cluster_problems.*/gm))
    throw new Error(`${error.message}: ${JSON.stringify(problems)}`)
  })
}

/**
 * Records a failure from the moment that the pages show it, and stretches three scrapes to five minutes. An alert needs
 * more than one of them, so a problem that passes at once raises none.
 */
export async function fiveMinutesOf(targets: Targets, hasBegun: (pages: string[]) => boolean): Promise<Stage[]> {
  const stages: Stage[] = [[await scrapeWhen(targets, hasBegun), 90]]
  for (let i = 0; i < 2; i++) {
    await sleep(cachedMs)
    stages.push([await scrape(targets), 105])
  }
  return stages
}

/** The value of each series that a query must return, by its labels. */
export type Values = Readonly<Record<string, number>>

export interface Expected {
  /** All critical alerts that fire at any time. */
  readonly critical: readonly string[]
  /** Warnings that fire at the end. Others may too, because the machine of the test may be slow. */
  readonly warnings?: readonly string[]
  /** Results at the end, by query. */
  readonly queries?: Readonly<Record<string, Values>>
}

export async function judge(stages: readonly Stage[], { critical, warnings = [], queries = {} }: Expected) {
  const scrapes = stages.flatMap(([pages, seconds]) => Array<Pages>(seconds / scrapeSeconds).fill(pages))
  const named = (alerts: readonly string[]) => Object.fromEntries(alerts.map(name => [`{alertname="${name}"}`, 1]))
  const firing = (labels: string) => `ALERTS{alertstate="firing",${labels}}`
  const expected = {
    [`group by (alertname) (last_over_time(${firing('severity="critical"')}[1d]))`]: named(critical),
    [`group by (alertname) (${firing(`severity="warning",alertname=~"${warnings.join('|')}"`)})`]: named(warnings),
    ...queries,
  }
  const used = [...alertRules.map(({ expr }) => expr), ...Object.keys(queries)].join(' ').match(/\w+/g)
  const interval = `${scrapeSeconds}s`
  const test = {
    interval,
    input_series: seriesOf(scrapes, new Set(used)),
    promql_expr_test: Object.entries(expected).map(([expr, values]) => ({
      expr,
      eval_time: `${(scrapes.length - 1) * scrapeSeconds}s`,
      exp_samples: Object.entries(values).map(([labels, value]) => ({ labels, value })),
    })),
  }
  await using dir = await tempDir()
  const path = join(dir.path, 'test.json')
  writeFileSync(path, JSON.stringify({ rule_files: [rulesPath], evaluation_interval: interval, tests: [test] }))
  await promisify(execFile)('promtool', ['test', 'rules', path]).catch(error =>
    assert.fail(error.stdout + error.message),
  )
}

function seriesOf(scrapes: readonly Pages[], names: ReadonlySet<string>) {
  const all = new Map<string, string[]>()
  for (const [time, pages] of scrapes.entries()) {
    for (const [i, page] of pages.entries()) {
      if (page === null) continue
      const lines = `${page}up ${Number(page !== '')}`.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)
      for (const [, name = '', labels = '', value = ''] of lines) {
        if (!names.has(name)) continue
        const series = `${name}{job="tidelog",instance="node${i + 1}",${labels}}`
        // Prometheus marks a series as stale as soon as a scrape lacks it.
        const values = all.get(series) ?? Array<string>(scrapes.length).fill('stale')
        all.set(series, values.fill(value, time, time + 1))
      }
    }
  }
  return Array.from(all, ([series, values]) => ({ series, values: values.join(' ') }))
}
