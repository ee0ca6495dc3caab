"""Programs that run on hosts to collect evidence for a verification or a crash test."""
