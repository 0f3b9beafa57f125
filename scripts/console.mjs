// Builds the files of the browser console from src/console/. bundle.mjs writes them to dist/console/. A broker that runs from the
// sources starts this file as a program instead, and reads them from its output: one JSON object of names and Base64 contents.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'

const root = fileURLToPath(new URL('..', import.meta.url))
const sources = join(root, 'src', 'console')

/** A workspace keeps packages further up. Their `exports` do not list every file, so Node cannot be asked for the file itself. */
function ofPackage(path) {
  const places = createRequire(import.meta.url)
    .resolve.paths(path)
    .map(folder => join(folder, path))
  return readFileSync(places.find(existsSync) ?? join(root, 'node_modules', path))
}

/** The packages that become part of the console. */
const libraries = ['preact', 'uplot', 'diff', '@fontsource-variable/geist', '@fontsource-variable/geist-mono']
const font = name => ofPackage(`@fontsource-variable/${name}/files/${name}-latin-wght-normal.woff2`)

/** @returns {Promise<Record<string, Buffer>>} */
export async function consoleFiles() {
  return {
    'index.html': readFileSync(join(sources, 'index.html')),
    'icon.svg': readFileSync(join(sources, 'icon.svg')),
    'console.js': Buffer.from(await script()),
    'console.css': Buffer.from(styles()),
    'geist.woff2': font('geist'),
    'geist-mono.woff2': font('geist-mono'),
    'licenses.txt': Buffer.from(libraries.map(name => `${name}\n\n${ofPackage(`${name}/LICENSE`)}`).join('\n\n')),
  }
}

async function script() {
  const { output } = await build({
    cwd: root,
    input: './src/console/main.tsx',
    tsconfig: './src/console/tsconfig.json',
    platform: 'browser',
    transform: { target: 'es2023' },
    logLevel: 'warn',
    write: false,
    output: { format: 'esm', minify: true, comments: false, codeSplitting: false },
  })
  return `/*! The licenses of the included libraries are in licenses.txt. */\n${output[0].code}`
}

/** Every style sheet under src/console/. The shared ones come first, so that a screen's own rules win. */
function styles() {
  const rank = path => (path.startsWith('ui') ? 0 : path.startsWith('frame') ? 1 : 2)
  const own = readdirSync(sources, { recursive: true })
    .filter(path => path.endsWith('.css'))
    .sort()
    .sort((a, b) => rank(a) - rank(b))
    .map(path => readFileSync(join(sources, path)))
  return [ofPackage('uplot/dist/uPlot.min.css'), ...own]
    .join('\n')
    .replace(/\/\*.*?\*\//gs, '')
    .replace(/\s*\n\s*/g, ' ')
}

if (process.argv[2] === '--print') {
  const files = Object.entries(await consoleFiles()).map(([name, content]) => [name, content.toString('base64')])
  process.stdout.write(JSON.stringify(Object.fromEntries(files)))
}
