/** The console's entry point: registers the screens of each feature folder and renders the app. */

import { render } from 'preact'
import { access } from './access/index.tsx'
import { cluster } from './cluster/index.tsx'
import { register } from './core/subjects.ts'
import { applyTheme } from './core/theme.ts'
import { App } from './frame/app.tsx'
import { groups } from './groups/index.tsx'
import { records } from './records/index.tsx'
import { schemas } from './schemas/index.tsx'
import { topics } from './topics/index.tsx'

register([cluster, topics, groups, records, schemas, access])
applyTheme()
render(<App />, document.getElementById('app')!)
