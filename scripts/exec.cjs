// What `exec bin/tidelog ARGUMENTS` of `npm start` runs on Windows, which has neither `exec` nor sh. Like bin/tidelog, it
// starts the bundle unless a source is newer.
'use strict'

const { readdirSync, statSync } = require('node:fs')
const { join } = require('node:path')
const { pathToFileURL } = require('node:url')

const sources = join(__dirname, '..', 'src')
const bundle = join(__dirname, '..', 'dist', 'main.js')
const changedMs = path => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0
const builtMs = changedMs(bundle)
const isStale = readdirSync(sources, { recursive: true }).some(name => changedMs(join(sources, name)) > builtMs)
const main = isStale ? join(sources, 'cli', 'main.ts') : join(__dirname, '..', 'bin', 'tidelog.cjs')

if (isStale) require('../src/cli/check-node.cjs')
// Replaces this file and the word bin/tidelog.
process.argv.splice(1, 2, main)
if (!process.exitCode) void import(pathToFileURL(main).href)
