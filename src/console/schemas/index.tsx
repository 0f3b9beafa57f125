/** The subjects of the schema registry. */
import type { Subject } from '../core/subjects.ts'
import { SchemasTab, SubjectList } from './list.tsx'
import { SubjectPage } from './subject.tsx'

export const schemas: Subject = {
  screens: [
    { path: '/schemas', component: SubjectList },
    { path: '/schemas/:name', component: SubjectPage },
  ],
  nav: [{ label: 'Schemas', segment: 'schemas', icon: 'braces', key: 'm', order: 40 }],
  topicTabs: [{ id: 'schemas', label: 'Schemas', order: 115, component: SchemasTab }],
}
