/** What a page has its reader type and write down, in order. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../support/source.ts'

export interface Block {
  /** Of the nearest heading above. */
  readonly heading: string
  /** `sh`, `console`, `properties`. */
  readonly language: string
  readonly text: string
}

export interface Typed {
  readonly heading: string
  /** With line breaks where it is typed so. */
  readonly command: string
  /** Null where the page does not show it. */
  readonly output: string | null
}

/** The sections of docs/cluster.md whose commands need several machines. */
export const operationHeadings = [
  'Run a cluster on several machines',
  'Add a node',
  'Turn a standalone broker into a cluster',
  'Remove a node',
  'Remove a dead node',
  'Replace a node',
  'Racks',
  'Brokers and storage nodes',
  'Several data disks',
] as const

/** All code blocks of a page, named from the root of the repository. */
export function blocksOf(page: string): Block[] {
  let heading = ''
  const blocks: Block[] = []
  for (const part of readFileSync(join(root, page), 'utf8').matchAll(/^#+ (.*)$|^```(\w*)\n([\s\S]*?)^```$/gm)) {
    const [, title, language = '', text = ''] = part
    if (title === undefined) blocks.push({ heading, language, text })
    else heading = title
  }
  return blocks
}

/** What is typed into a shell. In files that are no pages that stands in comments, further in than the rest. */
export function commandsOf(page: string): Typed[] {
  if (!page.endsWith('.md')) {
    const lines = readFileSync(join(root, page), 'utf8').matchAll(/^# {5}(.*\n)/gm)
    return inScript([...lines].map(([, line]) => line).join(''), '')
  }
  return blocksOf(page).flatMap(({ heading, language, text }) => {
    if (language === 'console') return inSession(text, heading)
    return language === 'sh' && !isSettings(text) ? inScript(text, heading) : []
  })
}

/** `NAME=value` in each line. */
export function assignments(text: string): Record<string, string> {
  const lines = text.trim().split('\n')
  return Object.fromEntries(lines.map(line => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]))
}

const isSettings = (text: string) => /^(\w+=\S*\n)+$/.test(text)

/** A command a line, but for loops and lines that go on. */
function inScript(text: string, heading: string): Typed[] {
  const commands = text.match(/^(?:for [\s\S]*?^done$|(?:.*\\\n)*.+)/gm) ?? []
  return commands.map(command => ({ heading, command: command.replace(/ +# .*$/, ''), output: null }))
}

function inSession(text: string, heading: string): Typed[] {
  return text
    .split(/^\$ /m)
    .slice(1)
    .map(step => {
      const [, command = '', output = ''] = /^(.*\n(?:> .*\n)*)([\s\S]*)$/.exec(step) ?? []
      return { heading, command: command.replaceAll(/^> /gm, '').trimEnd(), output }
    })
}
