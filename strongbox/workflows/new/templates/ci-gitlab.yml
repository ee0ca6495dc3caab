# Created by `strongbox new --ci gitlab`. `strongbox help ci` lists the settings and secrets.
# strongbox pipeline version 6
stages: [validate, plan, change, check]

default:
  image: python:3.15

# Runs unreviewed code, so it gets no secrets and no runner that can reach the hosts.
validate:
  stage: validate
  script: [bash ci/run validate]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
    - if: $CI_PIPELINE_SOURCE =~ /^(push|web)$/ && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

.on-hosts:
  tags: [kafka]
  variables:
    BRANCH: $CI_DEFAULT_BRANCH
  # The state in another job's artifact must not replace the committed one.
  dependencies: []
  # PUSH_TOKEN needs HTTPS, and a runner may clone over SSH.
  before_script:
    - git remote set-url origin "$CI_PROJECT_URL.git"
  environment:
    name: kafka
    action: verify

.changes-state:
  stage: change
  # A job takes it only once it is started and approved. Keep its process mode `unordered`.
  resource_group: kafka
  # At the job's own timeout, GitLab skips after_script and artifacts. So the script ends earlier.
  timeout: 24h
  variables:
    RUNNER_SCRIPT_TIMEOUT: 23h
  after_script: [bash ci/run save]
  artifacts:
    when: on_failure
    paths: [ca, ca-trust, custody]

.scheduled:
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

.checks:
  stage: check
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      when: always

plan:
  extends: .on-hosts
  stage: plan
  script: [bash ci/run plan]
  artifacts:
    reports:
      dotenv: approve.env
  rules:
    - if: $AUDIT_RESET
      when: never
    - if: $CI_PIPELINE_SOURCE =~ /^(push|web)$/ && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

deploy:
  extends: [.on-hosts, .changes-state]
  script: [bash ci/run deploy]
  dependencies: [plan] # for APPROVE, the approval of that plan's destructive changes
  environment:
    name: kafka-deploy
    action: start
  rules:
    - if: $AUDIT_RESET
      when: never
    - if: $CI_PIPELINE_SOURCE =~ /^(push|web)$/ && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      when: manual

renew:
  extends: [.on-hosts, .changes-state, .scheduled]
  script: [bash ci/run renew]
  environment:
    name: kafka-renew
    action: verify

drift:
  extends: [.on-hosts, .checks]
  script: [bash ci/run drift]

verify:
  extends: [.on-hosts, .checks]
  script: [bash ci/run verify]
  resource_group: kafka-reports

audit-reset:
  extends: .on-hosts
  stage: check
  script: [bash ci/run audit-reset]
  resource_group: kafka-reports
  environment:
    name: kafka-deploy
    action: start
  rules:
    - if: $AUDIT_RESET && $CI_PIPELINE_SOURCE == "web" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      when: manual
