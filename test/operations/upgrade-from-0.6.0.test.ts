/** Rolling upgrades from release 0.6.0, and downgrades to it. */
import { describeUpgradeWithFeatures } from './upgrade-features.ts'
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeWithFeatures('1db316c', 15)
describeUpgradeUnderLoad('1db316c')
