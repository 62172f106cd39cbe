// Package events groups the packages that tell others about changes of objects.
//
//   - changefeed reads and trims a bucket's change feed, for replication, inventory and search.
//   - notifyqueue queues event notifications, and repeats them until a target acknowledges them.
//   - notifytarget connects those queues to the configured webhooks and brokers.
//
// Package s3gw/notify has the rules and the format of notifications, and s3gw/notify/courier the protocols of
// the targets.
package events
