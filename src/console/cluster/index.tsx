/** Registers the screens for the overview, the cluster and the segment chains. */
import { ChainScreen, TopicChain } from '../chain/chain.tsx'
import type { Subject } from '../core/subjects.ts'
import { OverviewScreen } from '../overview/overview.tsx'
import { ClusterScreen } from './cluster.tsx'

export const cluster: Subject = {
  screens: [
    { path: '/', component: OverviewScreen },
    { path: '/chain', component: ChainScreen },
    { path: '/cluster', component: ClusterScreen },
  ],
  nav: [
    { label: 'Overview', segment: '', icon: 'overview', key: 'o', order: 10 },
    { label: 'Chain', segment: 'chain', icon: 'chain', key: 'h', order: 45 },
    { label: 'Cluster', segment: 'cluster', icon: 'cluster', key: 'c', order: 50 },
  ],
  topicTabs: [{ id: 'chain', label: 'Chain', order: 20, component: TopicChain }],
}
