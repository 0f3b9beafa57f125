/** Rolling upgrades from release 0.5.0, and downgrades to it. */
import { describeUpgradeWithFeatures } from './upgrade-features.ts'
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeWithFeatures('bfb291b', 14)
describeUpgradeUnderLoad('bfb291b')
