// Decides whether busy-polling is worth trying. After each miss it skips the next 1, 2, 4, … opportunities, until a
// poll succeeds again.
#pragma once
#include <algorithm>
#include <cstdint>

namespace ostraka::fuse {

class Backoff {
 public:
  // The most opportunities that are skipped between two misses.
  static constexpr uint32_t kSkipsMax = 64;

  // Call this once for each opportunity.
  bool shouldPoll() {
    if (skips_ == 0) return true;
    skips_--;
    return false;
  }

  void found() { nextSkips_ = 1; }

  void missed() {
    rest(nextSkips_);
    nextSkips_ = std::min(nextSkips_ * 2, kSkipsMax);
  }

  // Skips at least this many of the next opportunities.
  void rest(uint32_t chances) { skips_ = std::max(skips_, chances); }

 private:
  uint32_t skips_ = 0;
  uint32_t nextSkips_ = 1;
};

}  // namespace ostraka::fuse
