# Opens an issue for a scheduled nightly run that has failed. No release is made while such an issue is open.
name: findings

on:
  workflow_run:
    workflows: [nightly]
    types: [completed]

permissions:
  issues: write

jobs:
  issue:
    if: github.event.workflow_run.conclusion == 'failure' && github.event.workflow_run.event == 'schedule'
    runs-on: ubuntu-24.04
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
      RUN: ${{ github.event.workflow_run.html_url }}
    steps:
      - run: |
          gh label create finding --force --description "Blocks a release until it is settled"
          gh issue create --label finding --title "The nightly run has found something" --body "$RUN"
