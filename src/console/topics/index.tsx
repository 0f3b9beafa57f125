/** Topics, groups, queues and schedules. */
import type { Subject } from '../core/subjects.ts'
import { GroupPage } from './group.tsx'
import { GroupList, QueueList } from './group-list.tsx'
import { ScheduleListPage } from './schedules.tsx'
import { TopicPage } from './topic.tsx'
import { TopicList } from './topic-list.tsx'

export const topics: Subject = {
  screens: [
    { path: '/topics', component: TopicList },
    { path: '/topics/:name/:tab?', component: TopicPage },
    { path: '/groups', component: GroupList },
    { path: '/groups/:name/:tab?', component: GroupPage },
    { path: '/queues', component: QueueList },
    { path: '/queues/:name/:tab?', component: GroupPage },
    { path: '/schedules', component: ScheduleListPage },
  ],
  nav: [
    { label: 'Topics', segment: 'topics', icon: 'topics', key: 't', order: 20 },
    { label: 'Groups', segment: 'groups', icon: 'groups', key: 'g', order: 30 },
    { label: 'Queues', segment: 'queues', icon: 'queues', key: 'q', order: 35 },
  ],
}
