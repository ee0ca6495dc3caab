# Created by `strongbox new --ci github`. `strongbox help ci` lists the settings and secrets.
# strongbox pipeline version 6
name: kafka

on:
  pull_request:
  push:
    branches-ignore: [strongbox-approved*]
  workflow_dispatch:
    inputs:
      step:
        description: The step to run
        type: choice
        options: [plan, deploy, audit-reset]
      commit:
        description: For deploy, the commit whose plan you reviewed
      approval:
        description: For deploy, the approval that this plan printed, if it is destructive
      hosts:
        description: For audit-reset, the hosts (AUDIT_RESET)
      reason:
        description: For audit-reset, the reason (AUDIT_RESET_REASON)
  schedule:
    - cron: "17 5 * * *"

permissions:
  contents: read

env:
  BRANCH: ${{ github.ref_name }}
  STRONGBOX_INVENTORY: ${{ vars.STRONGBOX_INVENTORY }}
  STRONGBOX_INSTALLED: ${{ vars.STRONGBOX_INSTALLED }}

# A cancellation signals only a step's first process, so the steps use `exec`.
# No job has a concurrency group: one that awaits an approval would hold it for up to 30 days, and
# the scheduled jobs would be cancelled without failing. Runs lock the hosts instead.
jobs:
  # Runs unreviewed code, so it gets no secrets and no runner that can reach the hosts.
  validate:
    # This also keeps the jobs that need it on the default branch, where schedules run anyway.
    if: >-
      github.event_name == 'pull_request' || (github.event_name != 'schedule' &&
      github.ref == format('refs/heads/{0}', github.event.repository.default_branch))
    runs-on: ubuntu-latest
    container: python:3.15
    env:
      STRONGBOX_INSTALLED: "" # this runner is not yours
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run validate

  plan:
    if: github.event_name == 'push' || inputs.step == 'plan' || inputs.step == 'deploy'
    needs: validate
    runs-on: [self-hosted, kafka]
    environment: kafka
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run plan
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}

  # Only when started by hand, as most plans have no required reviewers in private repositories.
  deploy:
    if: inputs.step == 'deploy'
    needs: plan
    runs-on: [self-hosted, kafka]
    environment: kafka-deploy
    timeout-minutes: 1440
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run deploy
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}
          CA_PASSPHRASE: ${{ secrets.CA_PASSPHRASE }}
          AGE_IDENTITY: ${{ secrets.AGE_IDENTITY }}
          PUSH_TOKEN: ${{ secrets.PUSH_TOKEN }}
          ARCHIVE_URL: ${{ vars.ARCHIVE_URL }}
          REVIEWED_COMMIT: ${{ inputs.commit || 'none' }}
          # Not from this run's own plan, which nobody may have seen.
          APPROVE: ${{ inputs.approval }}
      - if: failure() || cancelled()
        run: exec bash ci/run save
        env:
          PUSH_TOKEN: ${{ secrets.PUSH_TOKEN }}
      - if: failure() || cancelled()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: state
          path: |
            ca
            ca-trust
            custody

  renew:
    if: github.event_name == 'schedule'
    runs-on: [self-hosted, kafka]
    environment: kafka-renew
    timeout-minutes: 1440
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run renew
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}
          CA_PASSPHRASE: ${{ secrets.CA_PASSPHRASE }}
          PUSH_TOKEN: ${{ secrets.PUSH_TOKEN }}
      - if: failure() || cancelled()
        run: exec bash ci/run save
        env:
          PUSH_TOKEN: ${{ secrets.PUSH_TOKEN }}
      - if: failure() || cancelled()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: state
          path: |
            ca
            ca-trust
            custody

  drift:
    if: ${{ !cancelled() && github.event_name == 'schedule' }}
    needs: renew
    runs-on: [self-hosted, kafka]
    environment: kafka
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run drift
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}

  verify:
    if: ${{ !cancelled() && github.event_name == 'schedule' }}
    needs: renew
    runs-on: [self-hosted, kafka]
    environment: kafka
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run verify
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}
          REPORT_KEY: ${{ secrets.REPORT_KEY }}
          PUSH_TOKEN: ${{ secrets.PUSH_TOKEN }}

  audit-reset:
    if: inputs.step == 'audit-reset'
    needs: validate
    runs-on: [self-hosted, kafka]
    environment: kafka-deploy
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: exec bash ci/run audit-reset
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}
          REPORT_KEY: ${{ secrets.REPORT_KEY }}
          PUSH_TOKEN: ${{ secrets.PUSH_TOKEN }}
          AUDIT_RESET: ${{ inputs.hosts }}
          AUDIT_RESET_REASON: ${{ inputs.reason }}
