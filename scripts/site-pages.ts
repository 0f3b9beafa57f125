/**
 * Copies the README, and whatever its links lead to, into `site/pages/`. A linked source file or folder gets a page of its own, so
 * that the site works without the repository.
 */
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { posix } from 'node:path'

const { basename, dirname, extname, join, relative } = posix
const out = 'site/pages'
const codeOrLink = /^ *```[\s\S]*?^ *```|`[^`\n]*`|\]\((?!\w+:)([^)\s#]+)/gm
const isPicture = (path: string) => /\.(?:svg|webp|png)$/.test(path)

/** Removes the HTML of generated tables, which the site would show as text. No other text has HTML. */
const withoutHtml = (text: string) =>
  text.replace(/^<!--.*-->$|<\/?(?:details|summary)>/gm, '').replace(/<sup>(.*?)<\/sup>/g, '($1)')

function pageOf(path: string): string {
  if (isPicture(path)) return path
  if (statSync(path).isDirectory()) return join(path, 'files.md')
  return path.endsWith('.md') ? path.replace(/README\.md$/, 'index.md') : `${path.replaceAll('.', '-')}.md`
}

function markdownOf(path: string): string {
  if (statSync(path).isDirectory())
    return [`# ${path}\n`, ...readdirSync(path).map(name => `- [${name}](${name})`)].join('\n')
  const text = readFileSync(path, 'utf8')
  if (path.endsWith('.md')) return withoutHtml(text)
  return `# ${basename(path)}\n\n\`${path}\`\n\n\`\`\`${extname(path).slice(1).replace('service', 'ini')}\n${text}\`\`\`\n`
}

rmSync(out, { recursive: true, force: true })
const paths = new Set(['README.md'])
for (const path of paths) {
  const page = pageOf(path)
  mkdirSync(join(out, dirname(page)), { recursive: true })
  if (isPicture(path)) {
    cpSync(path, join(out, page))
    continue
  }
  const text = markdownOf(path).replace(codeOrLink, (code, link?: string) => {
    if (link === undefined) return code
    const target = join(dirname(page), link)
    paths.add(target)
    return `](./${relative(dirname(page), pageOf(target))}`
  })
  writeFileSync(join(out, page), text)
}
