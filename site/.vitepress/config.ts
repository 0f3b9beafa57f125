/** The manual as a web site. Its navigation comes from the manual's index, so a new page needs no change here. */
import { readFileSync } from 'node:fs'
import { slug } from 'github-slugger'
import { defineConfig } from 'vitepress'

const index = readFileSync(new URL('../../docs/README.md', import.meta.url), 'utf8')
const sections = index
  .split(/^## /m)
  .slice(1)
  .map(section => ({
    text: section.slice(0, section.indexOf('\n')),
    items: [...section.matchAll(/^\| \[(.+?)\]\((.+?)\.md\)/gm)].map(([, text = '', page]) => ({
      text,
      link: `/docs/${page}`,
    })),
  }))
const entryPoints = ['tidelog', 'tidelog/testing', 'tidelog/queue', 'tidelog/kafka'].map(text => ({
  text,
  link: `/api/${text}/`,
}))

/** The pages that the search covers. Contributors' pages are left out, because they would bury the manual's. */
const searched = /^(?:docs\/)?[^/]+$|^(?:api|docs\/http|docs\/upgrading)\//

export default defineConfig({
  title: 'tidelog',
  description: 'A Kafka-compatible message broker, with a job queue and a schema registry',
  base: process.env['SITE_BASE'] ?? '/',
  srcDir: 'pages',
  outDir: 'dist',
  metaChunk: true,
  ignoreDeadLinks: 'localhostLinks',
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  // The pages are written for GitHub: they use its anchors, and their brackets and braces are text.
  markdown: {
    html: false,
    languageAlias: { haproxy: 'ini' },
    attrs: { disable: true },
    anchor: { slugify: heading => slug(heading) },
    config: ({ renderer }) => {
      // Indented examples scroll like the others.
      renderer.rules.code_block = renderer.rules.fence
      const render = renderer.render.bind(renderer)
      renderer.render = (...given) => `<div v-pre>${render(...given)}</div>`
    },
  },
  themeConfig: {
    nav: [
      { text: 'Manual', link: '/docs/' },
      { text: 'API', link: '/api/' },
      { text: 'Examples', link: '/examples/' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: [
      { text: 'How tidelog works', link: '/docs/how-it-works' },
      ...sections,
      { text: 'API', items: entryPoints },
    ],
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        _render: (text, page, markdown) => (searched.test(page.relativePath) ? markdown.render(text, page) : ''),
        miniSearch: { searchOptions: { combineWith: 'AND' } },
      },
    },
  },
})
