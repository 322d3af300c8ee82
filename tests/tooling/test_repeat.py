from tests import repeat


def test_each_run_gets_its_seed_and_a_skip_is_not_a_pass(tmp_path, capsys):
    file = tmp_path / "test_seed.py"
    file.write_text("import os, pytest\ndef test():\n    {'good': int, 'skip': pytest.skip}[os.environ['ODRADEK_SEED']]()\n")

    assert repeat.run_all([(seed, str(file)) for seed in ("bad", "good", "skip")]) == 1
    assert capsys.readouterr().out.splitlines()[-3:] == ["1 FAILED", "1 passed", "1 skipped"]
