/** Reading, searching and producing records. */
import type { Subject } from '../core/subjects.ts'
import { SearchScreen } from './find.tsx'
import { RecordsTab } from './tab.tsx'

export const records: Subject = {
  screens: [{ path: '/search', component: SearchScreen }],
  nav: [{ label: 'Search', segment: 'search', icon: 'search', key: 's', order: 25 }],
  topicTabs: [{ id: 'records', label: 'Records', order: 10, component: RecordsTab }],
}
