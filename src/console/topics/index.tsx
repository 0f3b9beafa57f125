/** Topics. */
import type { Subject } from '../core/subjects.ts'
import { TopicPage } from './topic.tsx'
import { TopicList } from './topic-list.tsx'

export const topics: Subject = {
  screens: [
    { path: '/topics', component: TopicList },
    { path: '/topics/:name/:tab?', component: TopicPage },
  ],
  nav: [{ label: 'Topics', segment: 'topics', icon: 'topics', key: 't', order: 20 }],
}
