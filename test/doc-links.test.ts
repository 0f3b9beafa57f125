/** References in the documentation are valid: links to pages and headings, source paths, and pages that the sources name. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path'
import { it } from 'node:test'
import { filesIn, root } from './support/source.ts'

const textOf = (page: string) => readFileSync(join(root, page), 'utf8')

/** Without blocks of code, in which brackets and # mean other things. */
const proseOf = (page: string) => textOf(page).replace(/^```[\s\S]*?^```/gm, '')

/** The names by which a page's headings are linked to, as GitHub makes them. */
function anchorsOf(page: string): string[] {
  return [...proseOf(page).matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\- _]/gu, '')
      .replaceAll(' ', '-'),
  )
}

function broken(page: string): string[] {
  const links = [...proseOf(page).matchAll(/\]\(([^)\s]+)\)/g)].map(match => match[1] as string)
  return links.flatMap(link => {
    if (/^[a-z]+:/.test(link)) return []
    const [path = '', anchor] = link.split('#')
    const target = path === '' ? page : normalize(join(dirname(page), path))
    const isThere = existsSync(join(root, target)) && (anchor === undefined || anchorsOf(target).includes(anchor))
    return isThere ? [] : [`${page}: ${link}`]
  })
}

it('all links in the documentation lead to existing pages and headings', () => {
  const pages = ['README.md', 'CHANGELOG.md', ...filesIn('docs'), ...filesIn('conformance')].filter(
    path => path.endsWith('.md') && !path.includes('/.cache/'),
  )
  assert.ok(pages.length > 30, `${pages.length} pages`)
  assert.deepEqual(pages.flatMap(broken), [])
})

const files = ['src', 'sim', 'test', 'bench', 'scripts', 'deploy', 'examples', 'bin', '.ci'].flatMap(filesIn)
const folderNames = new Set([...files.flatMap(path => dirname(path).split('/')), 'docs', 'conformance'])

/** Folders that a broker creates in its data directory or object store, or that a build creates. */
const runtimeFolder = /^(?:tls|store|journal|topics|metadata|dist|tables(?:\/CLUSTER-ID\/TOPIC-TOPICID)?)\/$/

/** The source paths in a page's inline code: files with a source extension, and folders. Patterns and placeholders do not match. */
function sourcePathsOf(page: string): string[] {
  const codes = [...proseOf(page).matchAll(/`([^`]+)`/g)].map(([, code = '']) => code)
  const words = codes.flatMap(code => code.split(/\s+/))
  return words.filter(word => {
    if (/^[\w.-][\w./-]*\.(?:ts|mjs|cjs|c)$/.test(word))
      return word.includes('/') || /^docs\/(?:internals|formats)\//.test(page)
    return (
      /^[\w.-]+\/[\w./-]*$/.test(word) &&
      /\/$|\.txt$|^(?:src|sim)\//.test(word) &&
      !runtimeFolder.test(word) &&
      folderNames.has(word.split('/')[0] as string)
    )
  })
}

/** A path starts at the root or at src/. A bare file name may be in any folder. */
function isSourcePath(path: string): boolean {
  if (!path.includes('/')) return files.some(file => file.endsWith(`/${path}`))
  return existsSync(join(root, path)) || existsSync(join(root, 'src', path))
}

it('every source file and folder that the documentation names exists', () => {
  const pages = ['README.md', ...filesIn('docs')].filter(path => path.endsWith('.md'))
  const named = pages.flatMap(page => sourcePathsOf(page).map(path => ({ page, path })))
  assert.ok(named.length > 200, `${named.length} paths`)
  const missing = named.filter(({ path }) => !isSourcePath(path))
  assert.deepEqual(
    missing.map(({ page, path }) => `${page}: ${path}`),
    [],
  )
})

it('every documentation page and heading that the source code names exists', () => {
  const sources = ['src', 'sim'].flatMap(filesIn).filter(path => /\.(?:ts|c|cjs)$/.test(path))
  const named = sources.flatMap(source =>
    [...textOf(source).matchAll(/(?<![\w/])(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)].map(([text, page = '', anchor]) => ({
      source,
      text,
      page,
      anchor,
    })),
  )
  assert.ok(named.length > 20, `${named.length} references`)
  const missing = named.filter(
    ({ page, anchor }) => !existsSync(join(root, page)) || (anchor !== undefined && !anchorsOf(page).includes(anchor)),
  )
  assert.deepEqual(
    missing.map(({ source, text }) => `${source}: ${text}`),
    [],
  )
})
