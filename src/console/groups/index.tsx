/** Groups, queues and schedules. A queue is a share group, so it has a group's list and page, with tabs from `queues/`. */
import type { Subject } from '../core/subjects.ts'
import { ScheduleListPage } from '../queues/schedules.tsx'
import { GroupPage } from './group.tsx'
import { GroupList, QueueList } from './group-list.tsx'

export const groups: Subject = {
  screens: [
    { path: '/groups', component: GroupList },
    { path: '/groups/:name/:tab?', component: GroupPage },
    { path: '/queues', component: QueueList },
    { path: '/queues/:name/:tab?', component: GroupPage },
    { path: '/schedules', component: ScheduleListPage },
  ],
  nav: [
    { label: 'Groups', segment: 'groups', icon: 'groups', key: 'g', order: 30 },
    { label: 'Queues', segment: 'queues', icon: 'queues', key: 'q', order: 35 },
  ],
}
