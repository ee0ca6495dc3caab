"""Code that runs on hosts to probe, format and mount disks, and to change LUKS keys."""
