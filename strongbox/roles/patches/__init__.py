"""Installs operating system updates, reboots hosts, and checks for overdue security updates."""
