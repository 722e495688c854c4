"""With its follower, the chart tells the nodes the greatest age of the backup."""

from typing import Any

import pytest

from test_chart import documents, template

SETTING = "CAUSEWAY_BACKUP_MAX_AGE_MS"


def greatest_ages(values: dict[str, Any]) -> list[str]:
    pod = documents(template(values))["StatefulSet", "shop-causeway"]["spec"]["template"]["spec"]
    return [variable["value"] for variable in pod["containers"][0]["env"] if variable["name"] == SETTING]


@pytest.mark.parametrize(
    ("age", "ms"), [("90s", 90_000), ("2h", 7_200_000), ("1d", 86_400_000), ("366d", 31_536_000_000)]
)
def test_nodes_get_the_greatest_age_of_the_follower(age: str, ms: int) -> None:
    assert greatest_ages({"follower": {"enabled": True, "maxAge": age}}) == [str(ms)]


def test_nodes_expect_no_backup_without_a_follower() -> None:
    assert greatest_ages({}) == []


def test_settings_override_the_greatest_age() -> None:
    assert greatest_ages({"follower": {"enabled": True}, "settings": {SETTING: 7_000}}) == ["7000"]
