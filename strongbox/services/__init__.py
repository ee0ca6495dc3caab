"""What ZooKeeper, controllers, brokers and Connect workers share: units, starts and restarts."""
