// Whether looking for something without sleeping is worth a try: after a look in vain the next chances are let go by, one, two, four … until a look finds it again.
#pragma once
#include <algorithm>
#include <cstdint>

namespace ostraka::fuse {

class Backoff {
 public:
  // Chances that are let go by between two looks in vain, at most.
  static constexpr uint32_t kSkipsMax = 64;

  // Once for each chance.
  bool shallLook() {
    if (skips_ == 0) return true;
    skips_--;
    return false;
  }

  void found() { nextSkips_ = 1; }

  void inVain() {
    rest(nextSkips_);
    nextSkips_ = std::min(nextSkips_ * 2, kSkipsMax);
  }

  // At least so many chances are let go by from now on.
  void rest(uint32_t chances) { skips_ = std::max(skips_, chances); }

 private:
  uint32_t skips_ = 0;
  uint32_t nextSkips_ = 1;
};

}  // namespace ostraka::fuse
